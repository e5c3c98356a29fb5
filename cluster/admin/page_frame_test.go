package admin

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

// follow makes the node a follower of n2, in a cluster of three whose last members are down.
func (s *site) follow(down int) {
	s.node.status.Role = cluster.RoleFollower
	s.node.status.LeaderID = "n2"
	s.node.roster.Members = nil
	for i, id := range []string{"n1", "n2", "n3"} {
		m := cluster.MemberState{Member: cluster.Member{NodeID: id, Voter: true}}
		if i >= 3-down {
			m.Problem = "no answer"
		}
		s.node.roster.Members = append(s.node.roster.Members, m)
	}
	s.srv.h.cache.outdated.Store(true)
}

func TestEveryPageShowsTheHealthAndWhetherItIsStale(t *testing.T) {
	s := newSite(t)
	s.record()
	s.grant(0, "taken", time.Minute)
	claims := map[string]string{
		"/": "up to date", "/locks?prefix=free": "No lock is held", "/clients": "as of", "/history": "No matching grant has ended",
		"/history?key=free": "The key is free", "/history?key=taken": ">held<", "/none": "as of",
	}

	for _, c := range []struct {
		down         int
		ready        error
		level, title string
		stale        bool
	}{
		{0, nil, "ok", "n2 is the leader", false},
		{2, nil, "bad", "No quorum visible from this node", true},
		{1, nil, "warn", "n2 is the leader", false},
		{0, errors.New("no contact with the leader"), "warn", "n1 is not ready", true},
		{0, nil, "ok", "n2 is the leader", false},
	} {
		s.follow(c.down)
		s.node.ready = c.ready
		for path, claim := range claims {
			_, page := s.getFrom(here, path, fromBrowser)
			banners := matches(page, `class="health (\w+)" role="status"`)
			if !slices.Equal(banners, []string{c.level}) || !strings.Contains(page, "<title>"+c.title+" · ") {
				t.Errorf("%+v, %s: banners %q, title %q", c, path, banners, matches(page, "<title>(.*)</title>"))
			}
			if strings.Contains(page, `class="stale"`) != c.stale || strings.Contains(page, claim) == c.stale {
				t.Errorf("%+v, %s is wrong about being stale, or about %q", c, path, claim)
			}
		}
	}
}

func TestLinkToTheLeaderKeepsTheSearch(t *testing.T) {
	s := newSite(t)
	s.follow(0)
	for path, want := range map[string]string{
		"/": "/", "/clients": "/clients", "/?prefix=a": "/locks?prefix=a", "/nodes/n1/locks?prefix=a%26%23": "/locks?prefix=a%26%23",
		"/history?key=a&since=1h": "/history?key=a&since=1h",
	} {
		got := matches(s.get(path, http.StatusOK), `href="([^"]*)">n2, the leader`)
		if len(got) != 1 || resolve(t, path, got[0]) != "/nodes/n2"+want {
			t.Errorf("%s links to %q", path, got)
		}
	}
}

func TestPagesDoNotDenyWhatAnIdentityMayNotSee(t *testing.T) {
	s := newSite(t)
	s.record()
	s.grant(0, "b/job", time.Minute)
	s.clients.queued = []activity.Waiter{{Key: "b/job", Identity: "b"}}
	proof := func(name string) string { return "secrets: ['" + secure.ProofOf([]byte(name)).String() + "']" }
	s.setRules("clients: {a: {" + proof("a") + ", query: [a/], break: [b/]}, oncall: {" + proof("oncall") + ", break: [b/]}}")

	denials := []string{
		"No acquires are queued", "No acquire is waiting", "No acquire has", "No client has", "No matching grant has",
		"may see no keys", "nothing is shown",
	}
	for _, who := range []string{"a", "oncall"} {
		for _, path := range []string{"/", "/locks", "/locks?prefix=b/", "/clients", "/history", "/history?key=b/job"} {
			code, page := s.getAs(who, path)
			for _, denial := range denials {
				if code != http.StatusOK || strings.Contains(page, denial) {
					t.Errorf("%s, %s: status %d, or %q", who, path, code, denial)
				}
			}
		}
	}
	if _, page := s.getAs("a", "/locks?prefix=a/"); !strings.Contains(page, "No acquire is waiting") {
		t.Errorf("a complete list is not called empty: %s", page)
	}
}

// A follower that is cut off from the leader alone sees a quorum and no leader, for as long as the cut lasts.
func TestNodeWithoutALeaderSpeaksOnlyForItself(t *testing.T) {
	s := newSite(t)
	s.follow(1)
	s.node.status.LeaderID = ""

	page := s.get("/locks", http.StatusOK)
	for _, want := range []string{"<title>No leader visible from this node", "n3 is unreachable", "or this node cannot reach the leader"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q: %s", want, page)
		}
	}
}

func TestPagesSayThatSigningInNeedsTLS(t *testing.T) {
	s := newSite(t)
	s.record()
	explains := func(who, path string) bool {
		_, page := s.getAs(who, path)
		hint := matches(page, `id="no-sign-in">([^<]*)`)
		return len(hint) == 1 && strings.Contains(hint[0], "Signing in requires TLS")
	}
	if explains("", "/jobs") {
		t.Error("the page asks for a sign-in without an access file")
	}

	s.rules()
	for _, path := range pagePaths {
		if !explains("", path) || explains("boss", path) {
			t.Errorf("%s explains it without an identity: %v, and with one: %v", path, explains("", path), explains("boss", path))
		}
	}
}

func TestBannerOfANodeWithoutAClusterHasWholeSentences(t *testing.T) {
	s := newSite(t)
	s.node.roster.Members = nil
	s.node.ready = errors.New("not started")
	for waiting, want := range map[string]string{"": "waiting for its own start to complete. Not started.", "n2, n3": "waiting for n2, n3. Not"} {
		s.node.status.Waiting = waiting
		if page := s.get("/", http.StatusOK); !strings.Contains(page, want) {
			t.Errorf("the banner is %q", matches(page, `(?s)aria-label="Health">(.*?)</section>`))
		}
	}
}
