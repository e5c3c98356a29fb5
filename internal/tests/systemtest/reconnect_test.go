package systemtest

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// slowHandshake lets a few dozen clients overload a node as thousands would.
const slowHandshake = 200 * time.Millisecond

func restartAllNodes(c *Cluster) { restartAllNodesAfter(c, 0) }

func restartAllNodesAfter(c *Cluster, downtime time.Duration) {
	for _, n := range c.Nodes {
		n.Kill()
	}
	time.Sleep(downtime)
	for _, n := range c.Nodes {
		n.Start()
	}
}

// awaitFreeKey needs no connection, unlike a waiter.
func awaitFreeKey(t *testing.T, limit time.Duration, leader *Node, key string) {
	t.Helper()
	Within(t, limit, func() error {
		if _, held := leader.Parts().Cluster.Table().Lookup(key); held {
			return fmt.Errorf("%s is still held", key)
		}
		return nil
	})
}

// Jobs keep their grants although their handshakes take longer than their leases. Only then does a dead holder's lease
// end late.
func TestJobsOutlastTheirHandshakes(t *testing.T) {
	t.Parallel()
	crash := func(c *Cluster) { c.Leader().Kill() }
	for name, tc := range map[string]struct {
		jobs   int
		event  func(*Cluster)
		paused bool
	}{
		"all nodes restart": {jobs: 32, event: restartAllNodes, paused: true},
		"few clients":       {jobs: 2, event: restartAllNodes},
		"standby sessions":  {jobs: 32, event: crash},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
				var locks []*client.Lock
				for i := range tc.jobs {
					l, err := c.Client().Acquire(t.Context(), fmt.Sprint("job", i),
						client.WithLease(promisedLease), client.WithRenewalUntilRelease())
					check(t, err)
					defer l.Release(t.Context())
					locks = append(locks, l)
				}
				time.Sleep(promisedLease)
				c.Leader().Dial().Lock("dead", uint8(promisedLease.Seconds()))
				for _, n := range c.Nodes {
					n.SetHandshakeTime(slowHandshake)
				}
				tc.event(c)

				leader := c.WaitReady()
				limit := promisedLease + Prompt
				if tc.paused {
					limit += 2 * time.Duration(tc.jobs) * slowHandshake
				}
				awaitFreeKey(t, limit, leader, "dead")
				stopped := 0
				for _, l := range locks {
					if _, held := leader.Parts().Cluster.Table().LookupToken(l.Key(), l.Token()); !held {
						t.Errorf("the grant of %s has expired", l.Key())
					}
					if l.Err() != nil {
						stopped++
					}
				}
				logged := strings.Contains(leader.Log(), "lease expiry paused")
				if logged != tc.paused || (stopped > 0) != tc.paused {
					t.Errorf("%d jobs were told to stop; a pause was logged: %v", stopped, logged)
				}
			})
		})
	}
}

// The callers have no certificate, and never stop coming.
func TestEndlessHandshakesDelayExpiryByTwoMinutes(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1, TLS: true}, func(t *testing.T, c *Cluster) {
		leader, began := c.Leader(), time.Now()
		leader.Dial().Lock("dead", uint8(promisedLease.Seconds()))
		leader.SetHandshakeTime(2 * time.Second)
		go func() {
			for sleep.For(t.Context(), 500*time.Millisecond) {
				conn, err := c.Net.Host("stranger").Dial(t.Context(), "tcp", leader.Client)
				if err == nil {
					go func() {
						defer conn.Close()
						_ = tls.Client(conn, &tls.Config{ServerName: leader.Host}).HandshakeContext(t.Context())
					}()
				}
			}
		}()
		awaitFreeKey(t, 2*time.Minute+promisedLease, leader, "dead")
		elapsed(t, "the expiry", began, 2*time.Minute, 3*time.Minute)
		contains(t, leader.Log(), "lease expiry resumed at the time limit")
	})
}

// clientHello returns the first message of a TLS client, which is expensive to compute.
func clientHello(t *testing.T) []byte {
	caller, server := net.Pipe()
	defer server.Close()
	go tls.Client(caller, &tls.Config{ServerName: "node"}).Handshake()
	hello := make([]byte, 4096)
	n, err := server.Read(hello)
	check(t, err)
	return hello[:n]
}

// A fleet that does not fit in the queue dials three times as often. But with the default limit, a longer queue would
// take the places of the standby sessions.
func TestHandshakeQueueGrowsWithTheSessionLimit(t *testing.T) {
	t.Parallel()
	const callers = 4200
	hello := clientHello(t)
	defaultLimit := frontend.DefaultConfig().MaxSessions
	for limit, fit := range map[int]bool{defaultLimit: false, 2 * defaultLimit: true} {
		cfg := single(func(c *frontend.Config) { c.MaxSessions = limit })
		cfg.TLS = true
		Run(t, cfg, func(t *testing.T, c *Cluster) {
			leader := c.Leader()
			leader.SetHandshakeTime(time.Second)
			for range callers {
				go func() {
					if conn, err := c.Net.Host(ClientHost).Dial(t.Context(), "tcp", leader.Client); err == nil {
						_, _ = conn.Write(hello)
					}
				}()
			}
			time.Sleep(100 * time.Millisecond)
			if open := leader.Parts().FrontEnd.Stats().Sessions; (open >= callers) != fit {
				t.Errorf("%d of %d callers wait, with a limit of %d sessions", open, callers, limit)
			}
			time.Sleep(time.Second) // the gate sheds the queue, whose handshakes the node would otherwise compute as it stops
		})
	}
}
