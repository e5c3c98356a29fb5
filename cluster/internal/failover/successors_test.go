package failover

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

func TestSuccessorWithTheLesserDrawbackIsPreferred(t *testing.T) {
	drawbacks := []struct { // from least to worst
		name   string
		inject func(*fakePeer)
	}{
		{"is healthy", func(*fakePeer) {}},
		{"has applied less", func(p *fakePeer) { p.answer.Applied-- }},
		{"lacks the fleet's sessions", func(p *fakePeer) { p.answer.Sessions = 0 }},
		{"is slow", func(p *fakePeer) { p.answer.Slow = true }},
		{"has no quorum of its own", func(p *fakePeer) { delete(p.answer.State.Links, "third") }},
		{"lags", func(p *fakePeer) { p.answer.LastIndex -= maxLag + 1 }},
	}
	for i, lesser := range drawbacks {
		for _, worse := range drawbacks[i+1:] {
			n := newNode()
			n.n2.answer.Sessions = 1000
			n.n3.answer.Sessions = 1000
			worse.inject(n.n2) // which would win a tie
			lesser.inject(n.n3)
			if NewTransfers(n.env).Preferred(t.Context()) != n.n3.Server {
				t.Errorf("a voter that %s is preferred to one that %s", worse.name, lesser.name)
			}
		}
	}
}

func TestFormerLeaderPingsUntilItHasAppliedTheTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.leader = server("n2")
		n.env.LastTakeover = func() string {
			if n.pings < 3 {
				return "n1"
			}
			return "n2"
		}
		began := time.Now()
		successors{n.env}.awaitTakeover(t.Context())
		if waited := time.Since(began); waited != 3*takeoverPingInterval {
			t.Errorf("waited for %v, with %d pings", waited, n.pings)
		}
	})
}

func TestLeadsAsWell(t *testing.T) {
	withoutN3 := quorum.State{Links: map[string]quorum.Link{"n3": {Silence: time.Minute}}}
	for name, tc := range map[string]struct {
		voter  quorum.State
		n3Gone bool
		want   bool
	}{
		"a healthy voter":                     {voter: healthyState(), want: true},
		"not with a slow disk":                {voter: quorum.State{Fsync: 2 * slowFsync}},
		"not during its pause":                {voter: quorum.State{Pause: time.Second}},
		"not if it would lose a follower":     {voter: withoutN3},
		"if that follower is lost either way": {voter: withoutN3, n3Gone: true, want: true},
	} {
		simulate(t, name, func(t *testing.T, n *fakeNode) {
			n.n3.noPings = tc.n3Gone
			if got := LeadsAsWell(tc.voter, n.Links()); got != tc.want {
				t.Errorf("got %v", got)
			}
		})
	}
}
