package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func TestRequestsForAnotherClusterAreRefused(t *testing.T) {
	s := newSite(t)
	for _, e := range s.srv.h.endpoints() {
		for _, header := range [][2]string{{adminapi.ClusterHeader, "staging"}, {adminapi.ClusterIDHeader, "0022"}} {
			req := localRequest(http.MethodGet, e.path, strings.NewReader(`{"node":"n2","key":"k","token":"7"}`))
			if e.mutates {
				req.Method = http.MethodPost
			}
			req.RemoteAddr = here
			req.Header.Set("Content-Type", "application/json")
			req.Header.Set(header[0], header[1])
			rec := httptest.NewRecorder()
			s.srv.Handler.ServeHTTP(rec, req)
			if body := rec.Body.String(); rec.Code != http.StatusPreconditionFailed || !strings.Contains(body, "cluster prod") || !strings.Contains(body, header[1]) {
				t.Errorf("%s with %v: %d %s", e.path, header, rec.Code, body)
			}
		}
	}
	if len(s.node.asked)+len(s.clients.broken) > 0 {
		t.Errorf("changes were made: %v %v", s.node.asked, s.clients.broken)
	}
}

func TestChangesNameTheCluster(t *testing.T) {
	s := newSite(t)
	for path := range s.srv.h.changes() {
		request := `{"node":"n2","key":"k","token":"7"}`
		if path == breakAllPath || path == gracefulAllPath {
			request = `{"prefix":"k"}`
		}
		if path == pausePath {
			request = `{"pause_ms":1000}`
		}
		code, body := s.post(path, request, here, adminapi.ClusterHeader+": prod", adminapi.ClusterIDHeader+": 0011")
		var done adminapi.Changed
		if err := json.Unmarshal([]byte(body), &done); err != nil || code != http.StatusOK || done.Cluster != "prod" || done.ClusterID != "0011" {
			t.Errorf("%s: %d %s, %v", path, code, body, err)
		}
	}
}

func TestOperatorNameIsCutAtACharacterBoundary(t *testing.T) {
	s := newSite(t)
	s.post(transferPath, `{}`, here, "Holdfast-Operator: "+strings.Repeat("界", maxOperatorName))
	_, events := s.srv.h.eventLog.read(nil)
	if want := "by " + strings.Repeat("界", maxOperatorName/3) + " from"; len(events) != 1 || !strings.Contains(events[0].Text, want) {
		t.Errorf("events: %+v", events)
	}
}
