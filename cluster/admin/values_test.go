package admin

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// getAs sends a request from this machine with the secret of an identity, or with none.
func (s *site) getAs(who, path string) (int, string) {
	r := httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil)
	if r.RemoteAddr = here; who != "" {
		r.Header.Set("Authorization", "Bearer "+who)
	}
	w := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func TestValuesNeedTheQueryRight(t *testing.T) {
	const value = "top-secret"
	s := newSite(t)
	s.share("jobs/1", 1, value)
	s.rules()
	for who, may := range map[string]bool{"": false, "oncall": false, "unknown": false, "app": true, "boss": true} {
		for _, e := range s.srv.h.endpoints() {
			if e.mutates {
				continue
			}
			code, body := s.getAs(who, e.path)
			shown := strings.Contains(body, value)
			if shown && !may || !shown && may && (e.path == "/locks" || e.path == "/v1/locks") {
				t.Errorf("%q, %s: status %d, value shown: %v", who, e.path, code, shown)
			}
			if denied := code == http.StatusUnauthorized || code == http.StatusForbidden; e.needsQuery && denied == may {
				t.Errorf("%q, %s: status %d", who, e.path, code)
			}
		}
	}
	if code, body := s.getAs("", "/v1/locks"); code != http.StatusOK || !strings.Contains(body, "value_hidden") {
		t.Errorf("the list does not say that a value is hidden: %d %s", code, body)
	}
	s.clients.grant = fsm.Grant{Key: "jobs/1", Value: value}
	code, body := s.post(breakPath, `{"key":"jobs/1","token":"7"}`, here, "Authorization: Bearer oncall")
	if code != http.StatusOK || strings.Contains(body, value) {
		t.Errorf("a break without the query right: %d %s", code, body)
	}
}

// largestWrite records the longest write to a response.
type largestWrite struct {
	*httptest.ResponseRecorder
	n int
}

func (w *largestWrite) Write(p []byte) (int, error) {
	w.n = max(w.n, len(p))
	return w.ResponseRecorder.Write(p)
}

func TestLockListIsNotEncodedAtOnce(t *testing.T) {
	list := adminapi.LockList{Node: "n1", Locks: slices.Repeat([]adminapi.Lock{{Key: "<k\u202e>", Value: strings.Repeat("\x01", fsm.MaxValueLen)}}, 50)}
	want, got := httptest.NewRecorder(), &largestWrite{ResponseRecorder: httptest.NewRecorder()}
	writeJSON(want, http.StatusOK, list)
	if writeLockList(got, list); got.Body.String() != want.Body.String() || got.n > want.Body.Len()/40 {
		t.Errorf("wrote %d bytes, %d of them at once; want %d", got.Body.Len(), got.n, want.Body.Len())
	}
}
