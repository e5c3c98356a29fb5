package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func (s *site) grantTo(identity, key string) {
	s.apply(0, fsm.Op{Kind: fsm.KindGrant, Key: key, Identity: identity, Lease: time.Hour, Value: "private"})
}

func (s *site) breakAll(body string, want int) *adminapi.Matched {
	s.t.Helper()
	s.clients.broken = nil
	code, answer := s.post(breakAllPath, body, here, "Authorization: Bearer oncall")
	var done adminapi.Changed
	if err := json.Unmarshal([]byte(answer), &done); err != nil || code != want || strings.Contains(answer, "private") {
		s.t.Fatalf("%s: %d %s", body, code, answer)
	}
	return done.Matched
}

func TestBreakAllBreaksWhatWasPreviewed(t *testing.T) {
	s := newSite(t)
	s.rules()
	for i := range 30 {
		s.grantTo("hog", fmt.Sprintf("jobs/%02d", 29-i))
	}
	s.grantTo("hog", "elsewhere")
	s.grantTo("app", "jobs/app")

	m := s.breakAll(`{"prefix":"jobs/","dry_run":true}`, http.StatusOK)
	if m.Grants != 31 || m.Identities["app"] != 1 || len(m.Locks) != previewLocks || m.Locks[19].Key != "jobs/19" || s.clients.broken != nil {
		t.Errorf("by prefix: %+v", m)
	}
	if m = s.breakAll(`{"identity":"hog","dry_run":true}`, http.StatusOK); m.Grants != 30 || m.Forbidden != 1 {
		t.Errorf("by identity: %+v", m)
	}
	if _, events := s.srv.h.eventLog.read(nil); len(events) > 0 {
		t.Errorf("a dry run was recorded: %+v", events)
	}
	s.grantTo("hog", "jobs/later")
	m = s.breakAll(`{"identity":"hog","through_token":"`+m.ThroughToken+`"}`, http.StatusOK)
	if got := s.clients.broken; m.Grants != 30 || m.More || got[0] != "jobs/00 by oncall from "+here || !strings.HasPrefix(got[29], "jobs/29") {
		t.Errorf("%+v: %q", m, got)
	}
	s.clients.answer = frontend.ErrNotLeading // after some were broken
	if m = s.breakAll(`{"prefix":"jobs/a","identity":"app"}`, http.StatusOK); m.Grants != 1 || !m.More {
		t.Errorf("interrupted: %+v", m)
	}
}

func TestBreakAllRejects(t *testing.T) {
	s := newSite(t)
	s.rules()
	s.grantTo("hog", "jobs/1")
	for body, code := range map[string]int{
		`{}`: 400, `{"prefix":""}`: 400, `{"prefix":"jobs/","key":"jobs/2"}`: 400, `{"prefix":"job"}`: 403, `{"prefix":"jobs/","through_token":"x"}`: 409,
	} {
		if s.breakAll(body, code); s.clients.broken != nil {
			t.Errorf("%s broke %q", body, s.clients.broken)
		}
	}
	if code, _ := s.post(breakPath, `{"key":"jobs/1","token":"1","dry_run":true}`, here, "Authorization: Bearer oncall"); code != 400 {
		t.Errorf("a dry run of one break: %d", code)
	}
}

func TestEventOfABreakByIdentityIsHiddenFromOtherTenants(t *testing.T) {
	for body, readers := range map[string][]string{
		`{"identity":"mail"}`:                  {"boss", "auditor", "mail"},
		`{"identity":"mail","prefix":"mail/"}`: {"boss", "auditor", "mail"},
		`{"identity":"mail","prefix":"shop/"}`: {"boss", "auditor", "shop"},
	} {
		for _, route := range []string{breakAllPath, gracefulAllPath} {
			s := newSite(t)
			rights := map[string]string{"boss": "admin: true, break: ['*']", "auditor": "query: ['*']", "mail": "acquire: [mail/]", "shop": "acquire: [shop/]"}
			rules := "clients:"
			for name, right := range rights {
				rules += fmt.Sprintf("\n  %s: {secrets: ['%s'], %s}", name, secure.ProofOf([]byte(name)), right)
			}
			s.setRules(rules)
			s.grantTo("mail", "mail/1")
			if code, answer := s.post(route, body, here, "Authorization: Bearer boss"); code != http.StatusOK {
				t.Fatalf("%s %s: %d %s", route, body, code, answer)
			}

			for who := range rights {
				for _, path := range []string{"/", "/v1/overview"} {
					code, page := s.getFrom(elsewhere, "https://node"+path, "Authorization: Bearer "+who)
					if shown := strings.Contains(page, "held by mail"); code != http.StatusOK || shown != slices.Contains(readers, who) {
						t.Errorf("after %s %s, %s gets status %d on %s, and sees the event: %v", route, body, who, code, path, shown)
					}
				}
			}
		}
	}
}
