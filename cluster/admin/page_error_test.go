package admin

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

const fromBrowser = "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"

func TestErrorsArePagesForBrowsersAndJSONForPrograms(t *testing.T) {
	s := newSite(t)
	s.relayTo(newSite(t))
	programs := []string{"Accept: */*", "Accept: application/json", "Accept: text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"}
	for _, c := range []struct {
		from, path string
		code       int
		text       string
		health     bool
	}{
		{here, "/none/<b>", 404, "unknown path", true},
		{here, "/session", 405, "use POST", true},
		{here, "/locks?prefx=a", 400, "unknown parameter", true},
		{here, "/nodes/n2/locks?prefx=a", 400, "unknown parameter", true},
		{here, "/v1/history", 409, "keeps no history", true},
		{here, "/v1/snapshot?a", 400, "unknown parameter", false},
		{elsewhere, "/", 403, "is not open to other machines", false},
		{elsewhere, "/none", 404, "unknown path", false},
	} {
		for _, accept := range []string{fromBrowser, "Accept: text/html"} {
			code, page := s.getFrom(c.from, c.path, accept)
			ways := matches(page, `class="button" href="([^"]+)"`)
			if code != c.code || len(ways) == 0 || !strings.Contains(page, c.text) || strings.Contains(page, "<b>") {
				t.Errorf("%+v: %d %s", c, code, page)
			}
			for _, way := range ways {
				if code, _ := s.getFrom(c.from, resolve(t, c.path, way), accept); code != http.StatusOK {
					t.Errorf("%+v: the link to %s gives status %d", c, way, code)
				}
			}
			for _, private := range []string{`aria-label="Health"`, "prod", "<script"} {
				if strings.Contains(page, private) != c.health {
					t.Errorf("%+v wrongly has or lacks %s", c, private)
				}
			}
			s.checkLinks(c.path, page)
		}
		for _, accept := range programs {
			if code, body := s.getFrom(c.from, c.path, accept); code != c.code || !json.Valid([]byte(body)) {
				t.Errorf("%+v, %s: %d %s", c, accept, code, body)
			}
		}
	}
}

// A web page that points its own name at this machine can read the response.
func TestErrorPageForAForeignHostHasNoHealth(t *testing.T) {
	s := newSite(t)
	r := localRequest(http.MethodGet, "http://other.example/", nil)
	r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv6loopback}))
	r.Header.Set("Accept", "text/html")
	w := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(w, r)

	page := w.Body.String()
	if w.Code != http.StatusForbidden || !strings.Contains(page, "<p>unexpected Host") || strings.Contains(page, "prod") {
		t.Errorf("%d %s", w.Code, page)
	}
}

func TestFailedRelayLeadsToTheSamePageOnOtherNodes(t *testing.T) {
	s := newSite(t)
	s.follow(1)
	for path, want := range map[string][]string{
		"/nodes/n3/locks?prefix=a": {"/nodes/n2/locks?prefix=a", "/nodes/n1/locks?prefix=a", "/"},
		"/nodes/n2/":               {"/nodes/n1/", "/"},
		"/nodes/n3/v1/status":      {"/"},
	} {
		code, page := s.getFrom(here, path, fromBrowser)
		got := matches(page, `class="button" href="([^"]+)"`)
		for i := range got {
			got[i] = resolve(t, path, got[i])
		}
		if code != http.StatusBadGateway || !slices.Equal(got, want) || !strings.Contains(page, "n2 is the leader") {
			t.Errorf("%s: status %d, links %q", path, code, got)
		}
	}
}

func TestInvalidSearchIsExplainedBesideItsForm(t *testing.T) {
	s := newSite(t)
	s.relayTo(newSite(t))
	for _, path := range []string{"/locks", "/nodes/n2/locks"} {
		code, page := s.getFrom(here, path+"?prefix="+strings.Repeat("ü", 300), fromBrowser)
		explained := strings.Contains(page, `id="prefix"`) && strings.Contains(page, "at most 512 bytes")
		if code != http.StatusBadRequest || !explained || strings.Contains(page, "No acquire") {
			t.Errorf("%s: %d %s", path, code, page)
		}
	}
}
