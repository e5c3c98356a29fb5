package systemtest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// A waitingFleet is a number of clients that each hold a lock, and wait in order for one more.
type waitingFleet struct {
	conns, writes atomic.Int64 // of all clients, so far
	locks         []*client.Lock
	blocker       *client.Lock

	mu      sync.Mutex
	reads   map[string]int // by node and millisecond
	granted []int          // the clients that got the contended key, in order
}

type countedConn struct {
	net.Conn
	f *waitingFleet
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.f.reads[fmt.Sprint(c.RemoteAddr(), " at ", time.Now().Format(time.StampMilli))]++
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	c.f.writes.Add(1)
	return c.Conn.Write(p)
}

func (f *waitingFleet) dialer(c *Cluster) client.Option {
	return client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := c.Net.Host(ClientHost).Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		f.conns.Add(1)
		return countedConn{conn, f}, nil
	})
}

func startWaitingFleet(t *testing.T, c *Cluster, size int) *waitingFleet {
	blocker, err := c.Client().Acquire(t.Context(), "contended")
	check(t, err)
	f := &waitingFleet{blocker: blocker, reads: map[string]int{}}
	for i := range size {
		cl := c.Client(f.dialer(c))
		lock, err := cl.Acquire(t.Context(), fmt.Sprint("job/", i))
		check(t, err)
		f.locks = append(f.locks, lock)
		go func() {
			if l, err := cl.Acquire(t.Context(), "contended", client.WithWait(time.Hour), client.WithRetry()); err == nil {
				f.mu.Lock()
				f.granted = append(f.granted, i)
				f.mu.Unlock()
				_ = l.Release(t.Context())
			}
		}()
		time.Sleep(2 * time.Millisecond) // queued_ms has no finer resolution
	}
	time.Sleep(2 * time.Second)
	return f
}

// finish frees the contended key, and checks the order of its queue and that no lock is lost.
func (f *waitingFleet) finish(t *testing.T) {
	t.Helper()
	check(t, f.blocker.Release(t.Context()))
	time.Sleep(client.DefaultLease)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.granted) != len(f.locks) || !slices.IsSorted(f.granted) {
		t.Errorf("%d of %d waiters were granted, in the order %v", len(f.granted), len(f.locks), f.granted)
	}
	for _, l := range f.locks {
		check(t, l.Err())
	}
}

// The fleet is large enough for paced announcements, and the key is freed as early as possible.
func TestLeaderChangeNeedsNoHandshake(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Cluster, *Node){
		"kill":      func(_ *Cluster, n *Node) { n.Kill() },
		"power off": func(_ *Cluster, n *Node) { n.PowerOff() },
		"stop":      func(_ *Cluster, n *Node) { n.Stop() },
		"transfer and back": func(c *Cluster, n *Node) {
			c.Transfer(c.Others(n)[0])
			time.Sleep(time.Second)
			c.Transfer(n)
		},
	} {
		if testing.Short() && (name == "kill" || name == "stop") {
			continue // one failure and one planned change remain
		}
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				f := startWaitingFleet(t, c, 400)
				before := f.conns.Load()
				change(c, c.Leader())
				f.finish(t)
				if n := f.conns.Load() - before; n > 0 || before != 3*400 {
					t.Errorf("%d connections before the change, and %d more after it", before, n)
				}
			})
		})
	}
}

func TestLeaderHandsOverToWhereItsFleetIs(t *testing.T) {
	t.Parallel()
	for restarted := range 2 {
		Run(t, Config{}, func(t *testing.T, c *Cluster) {
			f := startWaitingFleet(t, c, 400)
			old := c.Leader()
			followers := c.Others(old)
			followers[restarted].Stop()
			followers[restarted].Start()
			time.Sleep(500 * time.Millisecond)
			if old.Stop(); c.Leader() == followers[restarted] {
				t.Error("the new leader is the node that most clients have yet to return to")
			}
			f.finish(t)
		})
	}
}

// A node that redirects or closes all sessions at once misses its heartbeats meanwhile.
func TestStoppingLeaderPacesItsFleet(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		f := startWaitingFleet(t, c, 400)
		c.Leader().Stop()
		f.mu.Lock()
		defer f.mu.Unlock()
		for from, n := range f.reads {
			if n >= len(f.locks) {
				t.Errorf("%d clients heard from %s", n, from)
			}
		}
	})
}

func TestRollingRestartCostsOneHandshakePerNode(t *testing.T) {
	t.Parallel()
	Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
		const size = 10
		f := startWaitingFleet(t, c, size)
		for range c.Nodes {
			old, before := c.Leader(), f.conns.Load()
			old.Stop()
			time.Sleep(time.Second)
			old.Start()
			time.Sleep(5 * time.Second)
			if n, open := f.conns.Load()-before, old.Parts().FrontEnd.Stats().Sessions; n != size || open != size+1 {
				t.Fatalf("%d new connections, and %d sessions on the restarted node", n, open)
			}
		}
		f.finish(t)
	})
}

// Before and after a crash of the leader, a client that holds and waits sends nothing but its renewals.
func TestIdleWaitersOnlyRenew(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		const size, renewals = 10, 4
		f := startWaitingFleet(t, c, size)
		for _, disturb := range []func(){func() {}, c.Leader().Kill} {
			disturb()
			time.Sleep(5 * time.Second)
			before := f.writes.Load()
			time.Sleep(renewals * client.DefaultLease / 3)
			if n := f.writes.Load() - before; n > size*(renewals+1) {
				t.Errorf("%d writes for %d renewals", n, size*renewals)
			}
		}
	})
}

// A client that cannot reach the leader paces its probes, also while its only node shuts down.
func TestSearchingClientDoesNotSpin(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Cluster, *Node){
		"stop":     func(_ *Cluster, n *Node) { n.Stop() },
		"transfer": func(c *Cluster, n *Node) { c.Transfer(c.Others(n)[0]) },
		"transfer and stop": func(c *Cluster, n *Node) {
			c.Transfer(c.Others(n)[0])
			time.Sleep(time.Second)
			n.Stop()
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				only := c.Leader()
				for _, other := range c.Others(only) {
					c.Net.RefuseDials(ClientHost, other.Host)
				}
				f := startWaitingFleet(t, c, 1)
				before := f.writes.Load()
				change(c, only)
				time.Sleep(2 * time.Second)
				if n := f.writes.Load() - before; n < 1 || n > 15 {
					t.Errorf("%d writes in about 3 s, want a few probes", n)
				}
			})
		})
	}
}

// Standby sessions must not keep a client from the leader when every address leads to a random node.
func TestStandbySessionsBehindLoadBalancers(t *testing.T) {
	t.Parallel()
	for _, endpoints := range [][]string{{"lb:1"}, {"lb:1", "lb:2"}} {
		Run(t, Config{}, func(t *testing.T, c *Cluster) {
			order := append(c.Others(c.Leader()), c.Leader())
			var turn atomic.Int64
			cl, err := client.Open(t.Context(), endpoints, c.Options(client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
				if !slices.Contains(endpoints, addr) {
					return nil, fmt.Errorf("no route to %s", addr)
				}
				return c.Net.Host(ClientHost).Dial(ctx, network, order[(turn.Add(1)-1)%3].Client)
			}))...)
			check(t, err)
			defer cl.Close()
			c.Leader().Kill()
			check(t, cl.Ping(t.Context()))
		})
	}
}

func TestFullFollowerEvictsStandbySessions(t *testing.T) {
	t.Parallel()
	for _, limit := range []func(*node.Config){
		func(c *node.Config) { c.FrontEnd.MaxSessions = 2 },
		func(c *node.Config) { c.FrontEnd.MaxSessionsPerAddress = 2 },
	} {
		Run(t, Config{Tune: limit}, func(t *testing.T, c *Cluster) {
			c.Client()
			c.Client()
			follower := c.Others(c.Leader())[0]
			follower.Dial2()
			time.Sleep(Prompt)
			if s := follower.Parts().FrontEnd.Stats(); s.Sessions != 2 || s.SessionsTurnedAway != 1 {
				t.Errorf("%d sessions are open, and %d were closed", s.Sessions, s.SessionsTurnedAway)
			}
		})
	}
}
