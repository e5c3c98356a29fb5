package systemtest

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A fleet of holders that also wait, and have no session with the next leader, keeps its locks. It has renewed them
// within twice the time that its handshakes take.
func TestFleetWithoutSessions(t *testing.T) {
	t.Parallel()
	const size, handshake = 400, 10 * time.Millisecond
	twoRestart := func(c *Cluster) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		time.Sleep(time.Second)
		c.Nodes[0].Start()
		c.Nodes[1].Start()
	}
	for name, tc := range map[string]struct {
		event    func(*Cluster)
		balanced bool
	}{
		"all restart":     {event: restartAllNodes},
		"two restart":     {event: twoRestart},
		"behind balancer": {event: func(c *Cluster) { c.Leader().Kill() }, balanced: true},
	} {
		if testing.Short() && name != "two restart" {
			continue // TestLargeFleet has the other events, with fewer clients
		}
		t.Run(name, func(t *testing.T) {
			Run(t, fleetCluster(size, advisedSessions(size), HandshakeModel{Cores: 2}), func(t *testing.T, c *Cluster) {
				f := startJobFleet(t, c, size, client.DefaultLease, tc.balanced)
				_, err := f.clients[0].Acquire(t.Context(), "contended", client.WithLease(time.Minute))
				check(t, err)
				for _, cl := range f.clients[1:] {
					go cl.Acquire(t.Context(), "contended", client.WithWait(time.Hour), client.WithRetry())
				}
				time.Sleep(5 * time.Second)
				for _, n := range c.Nodes {
					n.SetHandshakeTime(handshake)
				}

				deadlines, began := f.deadlines(), time.Now()
				tc.event(c)
				f.awaitRenewals(t, deadlines)
				elapsed(t, "the last renewal", began, 0, 2*size*handshake)
				time.Sleep(client.DefaultLease)
				if _, lost, expired := f.losses(); lost > 0 || expired > 0 {
					t.Errorf("%d locks were lost, and %d grants have expired", lost, expired)
				}
			})
		})
	}
}
