package systemtest

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/node"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

var (
	stormSize     = flag.Int("fleet", 400, "clients in TestFleetWithoutSessions")
	handshakeCost = flag.Duration("handshake", 10*time.Millisecond, "a node's CPU time per handshake in TestFleetWithoutSessions")
)

// A costlyConn models a TLS handshake at its first write: it needs its node's core. One that has waited for half a
// second fails at no cost, like one whose client has left the gate's queue.
type costlyConn struct {
	net.Conn
	core chan struct{}
	once sync.Once
}

func (c *costlyConn) Write(p []byte) (int, error) {
	c.once.Do(func() {
		select {
		case c.core <- struct{}{}:
			time.Sleep(*handshakeCost)
			<-c.core
		case <-time.After(500 * time.Millisecond):
			_ = c.Close()
		}
	})
	return c.Conn.Write(p)
}

// A fleet that has no session with the next leader keeps its locks, and is back within twice the time that its
// handshakes take. Each node has a core, and the clients' own work takes no time.
func TestFleetWithoutSessions(t *testing.T) {
	restart := func(down time.Duration, returning int) func(*Cluster) {
		return func(c *Cluster) {
			for _, n := range c.Nodes {
				n.Kill()
			}
			time.Sleep(down)
			for _, n := range c.Nodes[:returning] {
				n.Start()
			}
		}
	}
	for name, tc := range map[string]struct {
		event    func(*Cluster)
		balanced bool
	}{
		"all restart":     {event: restart(0, 3)},
		"two restart":     {event: restart(time.Second, 2)},
		"behind balancer": {event: func(c *Cluster) { c.Leader().Kill() }, balanced: true},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Tune: func(c *node.Config) { c.FrontEnd.MaxSessionsPerAddress = 0 }}, func(t *testing.T, c *Cluster) {
				const balancer = "lb:1"
				var endpoints []string
				cores := map[string]chan struct{}{}
				for _, n := range c.Nodes {
					endpoints, cores[n.Client] = append(endpoints, n.Client), make(chan struct{}, 1)
				}
				if tc.balanced {
					endpoints = []string{balancer}
				}
				var conns, connectedAt atomic.Int64
				options := c.Options(client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
					if addr == balancer {
						addr = c.Nodes[rand.N(len(c.Nodes))].Client
					}
					conn, err := c.Net.Host(ClientHost).Dial(ctx, network, addr)
					if err != nil {
						return nil, err
					}
					conns.Add(1)
					return &costlyConn{Conn: conn, core: cores[addr]}, nil
				}), client.WithHooks(client.Hooks{Connected: func(string) { connectedAt.Store(time.Now().UnixNano()) }}))

				_, err := c.Client().Acquire(t.Context(), "contended", client.WithLease(time.Minute))
				check(t, err)
				var locks []*client.Lock
				for i := range *stormSize {
					cl, err := client.Open(t.Context(), endpoints, options...)
					check(t, err)
					defer cl.Close()
					l, err := cl.Acquire(t.Context(), fmt.Sprint("job/", i))
					check(t, err)
					locks = append(locks, l)
					go cl.Acquire(t.Context(), "contended", client.WithWait(time.Hour), client.WithRetry())
				}
				time.Sleep(5 * time.Second)

				conns.Store(0)
				began := time.Now()
				tc.event(c)
				time.Sleep(client.DefaultLease + time.Second)
				lost := 0
				for _, l := range locks {
					if l.Err() != nil {
						lost++
					}
				}
				back := time.Unix(0, connectedAt.Load()).Sub(began)
				t.Logf("%d locks lost; %d connections; the last client was back after %v", lost, conns.Load(), back)
				if lost > 0 || back > 2*time.Duration(len(locks))**handshakeCost {
					t.Fail()
				}
			})
		})
	}
}
