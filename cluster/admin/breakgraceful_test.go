package admin

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestKeyPageOffersACommandThatIsSafeToPaste(t *testing.T) {
	s := newSite(t)
	for key, word := range map[string]string{"jobs/a-1": "jobs/a-1", "a b": "KEY", "$(id)": "KEY", "--yes": "KEY"} {
		s.grant(0, key, time.Minute)
		page := s.get("/history?key="+url.QueryEscape(key), http.StatusOK)
		if want := "<code>holdfast break " + word + " --token "; !strings.Contains(page, want) {
			t.Errorf("the page of %q lacks %q", key, want)
		}
	}
	if strings.Contains(s.get("/history?key=free", http.StatusOK), "holdfast break") {
		t.Error("the page offers to break a free key")
	}
}
