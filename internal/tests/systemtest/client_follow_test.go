package systemtest

import (
	"context"
	"flag"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// clientNotices bounds the time from the leader's last reply until a Go client with a call looks for another one: the
// silence before a ping, the patience for the pong, and the handshake.
const clientNotices = 250*time.Millisecond + 100*time.Millisecond + Prompt

var silentFaults = map[string]func(*Node){"frozen": (*Node).Freeze, "power loss": (*Node).PowerOff}

// A busy caller and an idle waiter go on as soon as there is a leader, and an idle holder when it next has a request.
func TestClientsFollowASilentLeader(t *testing.T) {
	t.Parallel()
	for name, fault := range silentFaults {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				old, term := c.Leader(), c.Term()
				held, err := c.Client().Acquire(t.Context(), "job", client.WithLease(client.MaxLease))
				check(t, err)
				waiter := c.Client().Submit("job", client.WithWait(time.Hour), client.WithRetry())
				time.Sleep(3 * time.Second)
				callers := loadtest.Loop{Period: Prompt / 4, Options: []client.AcquireOption{client.WithRetry()}}.Start(t, c.Client())
				time.Sleep(Prompt)

				failed := time.Now()
				fault(old)
				conn := c.WaitLeader(old).Dial()
				limit := max(time.Since(failed)+clientBackoff, clientNotices+2*Prompt)
				awaitWaiters(t, limit-time.Since(failed), conn, "job", 1)
				time.Sleep(limit + Prompt - time.Since(failed))
				gap := callers.LongestGap(failed)
				if t.Logf("no grant for %v, with %d terms", gap, c.Term()-term); gap > limit {
					t.Errorf("no grant for %v, want at most %v", gap, limit)
				}
				for _, err := range callers.Stop() {
					t.Error(err)
				}

				time.Sleep(time.Second)
				begin := time.Now()
				check(t, held.Release(t.Context()))
				_, err = waiter.Result()
				if took := time.Since(begin); err != nil || took > clientNotices+Prompt {
					t.Errorf("the idle holder's release reached the waiter after %v: %v", took, err)
				}
			})
		})
	}
}

// A caller goes on right after the election, wherever in its cycle the leader dies. That includes a grant that was
// committed but not reported.
func TestClientFollowsAKilledLeader(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		for phase := time.Duration(0); phase < 3*DiskLatency; phase += DiskLatency / 2 {
			old := c.WaitReady()
			callers := loadtest.Loop{Period: Prompt, Options: []client.AcquireOption{client.WithRetry()}}.Start(t, c.Client())
			time.Sleep(Prompt + phase)
			failed := time.Now()
			old.Kill()
			c.WaitLeader()
			limit := time.Since(failed) + 3*Prompt // a backoff, the search for an orphan, and the grant
			time.Sleep(limit + Prompt)
			gap := callers.LongestGap(failed)
			if t.Logf("no grant for %v", gap); gap > limit {
				t.Errorf("killed %v into a cycle: no grant for %v, want at most %v", phase, gap, limit)
			}
			for _, err := range callers.Stop() {
				t.Error(err)
			}
			old.Start()
			time.Sleep(time.Second)
		}
	})
}

var waitingClients = flag.Int("clients", 20, "number of clients in TestLiveLeaderKeepsItsClients")

// Waiters on a live leader keep their sessions. A sudden delay or stall costs each at most a connection to each of the
// leader's addresses, and a lasting delay none.
func TestLiveLeaderKeepsItsClients(t *testing.T) {
	t.Parallel()
	const alias = "alias:7420"
	clients := *waitingClients
	for name, tc := range map[string]struct {
		delay, stall time.Duration
		onset        int64 // the most connections per client
	}{
		"300 ms away":            {delay: 150 * time.Millisecond, onset: 2},
		"stalled for one second": {stall: time.Second, onset: 2},
	} {
		for _, aliased := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/two addresses=%v", name, aliased), func(t *testing.T) {
				// A client that the session limit turns away at the second address would retry there.
				Run(t, Config{Tune: func(c *node.Config) { c.FrontEnd.MaxSessions += clients }}, func(t *testing.T, c *Cluster) {
					leader := c.Leader()
					conn := leader.Dial()
					token := conn.Lock("job", 255)
					var dials atomic.Int64
					var impaired atomic.Bool
					dial := client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
						dials.Add(1)
						if addr == alias && aliased && impaired.Load() { // a path that stays fast
							return c.Net.Host("detour").Dial(ctx, network, leader.Client)
						}
						return c.Net.Host("far").Dial(ctx, network, addr)
					})
					endpoints := c.Endpoints()
					if aliased {
						endpoints = append(endpoints, alias)
					}
					var waiters []*client.Ticket
					for range clients {
						cl, err := client.Open(t.Context(), endpoints, c.Options(dial)...)
						check(t, err)
						defer cl.Close()
						waiters = append(waiters, cl.Submit("job", client.WithShared(), client.WithWait(time.Hour)))
					}
					awaitWaiters(t, Prompt, conn, "job", clients)

					impaired.Store(true)
					dials.Store(0)
					if tc.stall > 0 {
						c.Net.Cut(leader.Host, "far")
						time.Sleep(tc.stall)
						c.Net.Heal()
					} else {
						c.Net.SetLatency("far", leader.Host, tc.delay)
						c.Net.SetLatency(leader.Host, "far", tc.delay)
					}
					time.Sleep(3 * time.Second)
					onset := dials.Swap(0)
					time.Sleep(10 * time.Second)
					t.Logf("%.1f connections per client at first, %d in all later", float64(onset)/float64(clients), dials.Load())
					if onset > int64(clients)*tc.onset || dials.Load() > 0 {
						t.Errorf("%d clients opened %d connections at first, and %d later", clients, onset, dials.Load())
					}
					release(conn, "job", token)
					for _, w := range waiters {
						_, err := w.Result()
						check(t, err)
					}
				})
			})
		}
	}
}

// With TLS, a secret and a cluster name, the handshake takes four round trips, which is more than a second here.
func TestDistantClientConnects(t *testing.T) {
	t.Parallel()
	Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
		for _, n := range c.Nodes {
			c.Net.SetLatency(ClientHost, n.Host, 140*time.Millisecond)
			c.Net.SetLatency(n.Host, ClientHost, 140*time.Millisecond)
		}
		follower := []string{c.Others(c.Leader())[0].Client}
		cl, err := client.Open(t.Context(), follower, c.Options(client.WithSecret("s"), client.WithClusterName(c.Name))...)
		check(t, err)
		defer cl.Close()
		_, err = cl.Acquire(t.Context(), "k")
		check(t, err)
	})
}

func TestProbes(t *testing.T) {
	t.Parallel()
	const hold = 150 * time.Millisecond
	probe := wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner}
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		ask := func(n *Node, want wire.Op) wire.Reply {
			conn, _ := n.Dial2()
			conn.Send(probe)
			return conn.Expect(want, wire.ProbeOwner).Reply
		}
		old := c.Leader()
		first := ask(old, wire.OpLeader)
		if again := ask(old, wire.OpLeader); first.Epoch != old.Status().Epoch || again.Node != first.Node {
			t.Errorf("the leader of epoch %d answers %+v and %+v", old.Status().Epoch, first, again)
		}
		version1 := old.Dial()
		version1.Send(probe)
		version1.Expect(wire.OpPong, wire.ProbeOwner)

		next := c.Others(old)[0]
		c.Transfer(next)
		second := ask(next, wire.OpLeader)
		if second.Epoch <= first.Epoch || second.Node == first.Node {
			t.Errorf("%+v follows %+v", second, first)
		}
		begin := time.Now()
		if moved := ask(old, wire.OpMoved); string(moved.Text) != next.Client || time.Since(begin) > Prompt {
			t.Errorf("a follower names %q after %v", moved.Text, time.Since(begin))
		}

		// A probe that names the current leader waits for the next one.
		conn, _ := old.Dial2()
		conn.Send(wire.Request{Op: wire.OpPing, Owner: wire.ProbeOwner | second.Epoch})
		time.Sleep(hold + Prompt)
		third := c.Others(old)[1]
		check(t, next.Change("/v1/leader/transfer", adminapi.Change{Node: third.ID}))
		begin = time.Now()
		if moved := conn.Expect(wire.OpMoved, wire.ProbeOwner|second.Epoch); string(moved.Text) != third.Client || time.Since(begin) > hold {
			t.Errorf("a follower names %q, %v after the transfer to %s", moved.Text, time.Since(begin), third.ID)
		}

		for _, n := range c.Others(old) {
			c.Isolate(n)
		}
		time.Sleep(time.Second)
		begin = time.Now()
		if moved := ask(old, wire.OpMoved); len(moved.Text) > 0 || time.Since(begin) < hold || time.Since(begin) > hold+Prompt {
			t.Errorf("a node without a leader names %q after %v", moved.Text, time.Since(begin))
		}
	})
}

// Callers that each reuse a key of their own have no queue to lose. A planned stop holds none of them back, wherever in
// their cycle it falls.
func TestPlannedStopDelaysNoLoneCaller(t *testing.T) {
	t.Parallel()
	step := DiskLatency / 4
	if testing.Short() {
		step = DiskLatency
	}
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		cl := c.Client()
		for phase := time.Duration(0); phase < 6*DiskLatency; phase += step {
			old := c.WaitReady()
			callers := loadtest.Loop{Period: 6 * DiskLatency, Key: func(int, int) string { return "own" }}.Start(t, cl)
			time.Sleep(Prompt + phase)
			begin := time.Now()
			old.Stop()
			time.Sleep(300 * time.Millisecond)
			if gap, errs := callers.LongestGap(begin), callers.Stop(); gap > 4*Prompt || len(errs) > 0 {
				t.Errorf("stopped %v into a cycle: no grant for %v, and the errors %v", phase, gap, errs)
			}
			old.Start()
		}
	})
}
