package systemtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// TestWaitersKeepTheirOrder queues clients, and replaces the leader before they are served.
func TestWaitersKeepTheirOrder(t *testing.T) {
	t.Parallel()
	const jobs = 8
	for name, fault := range map[string]func(*Node){"planned stop": (*Node).Stop, "kill -9": (*Node).Kill, "power loss": (*Node).PowerOff} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				old := c.Leader()
				conn := old.Dial()
				token := conn.Lock("job", 255)
				grants := make([]*client.Ticket, jobs)
				for i := range grants {
					// Readers are granted in one commit, in the order of the queue, which their tokens then show.
					grants[i] = c.Client().Submit("job", client.WithShared(), client.WithWait(time.Hour), client.WithRetry())
					awaitWaiters(t, Prompt, conn, "job", i+1)
					time.Sleep(Prompt)
				}
				fault(old)
				conn = c.WaitLeader().Dial()
				awaitWaiters(t, Patience, conn, "job", jobs)
				release(conn, "job", token)
				var places []uint64
				for _, grant := range grants {
					lock, err := grant.Result()
					check(t, err)
					places = append(places, lock.Token()-token)
				}
				if !slices.IsSorted(places) {
					t.Errorf("the waiters were served at positions %v", places)
				}
			})
		})
	}
}

// TestRedirectToAnotherCluster gives a client one follower of "prod", whose leader advertises an address at
// which "staging" answers (etcd 7588).
func TestRedirectToAnotherCluster(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, Name: "staging"}, func(t *testing.T, staging *Cluster) {
		prod := staging.Neighbor(Config{Name: "prod", Tune: func(c *node.Config) { c.Cluster.AdvertiseClientAddr = staging.Nodes[0].Client }})
		_, err := client.Open(t.Context(), []string{prod.Others(prod.Leader())[0].Client}, prod.Options()...)
		if !errors.Is(err, client.ErrWrongCluster) || !strings.Contains(err.Error(), `"prod"`) || !strings.Contains(err.Error(), `"staging"`) {
			t.Fatalf("got %v, want an error that names both clusters", err)
		}
	})
}

// A follower that has not yet given up on its dead leader must not make the client give up.
func TestSlowFailoverIsNotAWrongAddress(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: func(c *node.Config) { c.Cluster.HeartbeatTimeout = 4 * time.Second }}, func(t *testing.T, c *Cluster) {
		follower := c.Others(c.Leader())[0]
		for _, n := range c.Others(follower) { // without a quorum, no election can end the test early
			n.Kill()
		}
		_, err := client.Open(t.Context(), []string{follower.Client}, c.Options()...)
		if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrWrongAddress) {
			t.Error(err)
		}
	})
}

// TestOrphanEndsWithNewLeader loses the reply to an acquire, and then the leader that sent it. The caller gets
// ErrIndeterminate, and the client releases the orphaned grant as soon as there is a new leader.
func TestOrphanEndsWithNewLeader(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		cut, old := newCutter(c), c.Leader()
		cut.cut = func() { c.Net.Reject(cut.host.Name(), old.Host) } // otherwise the client releases it at once
		cl := c.Client(client.WithDialer(cut.dial))
		cut.left.Store(1)
		if _, err := cl.Acquire(t.Context(), "orphan", client.WithLease(client.MaxLease)); !errors.Is(err, client.ErrIndeterminate) {
			t.Fatalf("%v, want %v", err, client.ErrIndeterminate)
		}
		if s := old.Dial().Query("orphan"); s.Token == 0 {
			t.Fatal("it was not granted, or is no orphan any more")
		}
		_, leader := killLeader(t, c)
		time.Sleep(clientBackoff + Prompt)
		heldBy(t, leader.Dial(), "orphan", 0)
	})
}

// TestRollingRestart restarts each node in turn under load. No acquire may fail, only the leader's restart may
// cause a leader change, and that takes no election timeout.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		callers := loadtest.Loop{Callers: 6, Period: Prompt, Key: func(caller, _ int) string {
			return fmt.Sprint("key", max(caller, 3)) // four share a key, so that there is a queue to redirect
		}}.Start(t, c.Client())
		begin := time.Now()
		for _, n := range c.Nodes {
			want := c.Term()
			if n == c.Leader() {
				want++
			}
			n.Stop()
			n.Start()
			c.WaitReady()
			if term := c.Term(); term != want {
				t.Errorf("term %d after the restart of %s, want %d", term, n.ID, want)
			}
		}
		if gap := callers.LongestGap(begin); gap > 2*Prompt+clientBackoff {
			t.Errorf("no grant for %v", gap)
		}
		for _, err := range callers.Stop() {
			t.Error(err)
		}
	})
}
