//go:build linux

package conformance

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// clusterCases run against three real nodes.
var clusterCases = []testCase{
	{"new-attempt:real-cluster-leader-kill", func(c *trial) { survivesFailover(c, (*clustertest.Node).Kill) }},
	{"unresponsive:real-cluster-frozen-leader", func(c *trial) { survivesFailover(c, (*clustertest.Node).Pause) }},
	{"standby:real-cluster-with-tls", failsOverWithoutAHandshake},
	{"check-clock:real-cluster-paused-holder", func(c *trial) {
		cluster := c.realCluster()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 3000})
		a.succeeds()
		c.pause()
		const lease = 20 // short enough for Obtain to outwait a grant that an election has lost
		successor := cluster.Obtain("k", lease)
		check := c.send("check", command{Target: a.ID})
		c.resume()
		c.require(!check.succeeds().Held, "the lock counts as held although the key has been granted again")
		a.awaitLoss()
		a.release(0).reply()
		c.require(cluster.Query("k").Token == successor, "the former holder released its successor's grant")
	}},
	{"arguments:real-cluster", func(c *trial) {
		cluster := c.realCluster()
		for i, kind := range []struct {
			cmd  command
			room int
		}{{command{}, 1}, {command{Limit: 3}, 3}, {command{Shared: true}, 4}} {
			kind.cmd.Key = fmt.Sprint("k", i)
			for slot := range kind.room {
				got := c.acquire(kind.cmd).succeeds().Slot
				c.require(got == slot, "holder %d has slot %d", slot, got)
			}
			kind.cmd.Shared = false
			c.acquire(kind.cmd).fails(adapter.Timeout)
		}

		w := c.send("watch", command{Key: "primary"})
		w.lists()
		primary := c.acquire(command{Key: "primary", Value: `db1:5432 "é"`})
		want := []adapter.Holder{{Token: primary.succeeds().Token, Value: primary.Value}}
		var got []adapter.Holder
		for len(got) == 0 { // a new leader may repeat the empty list
			got = w.succeeds().Holders
		}
		c.require(slices.Equal(got, want), "the watch lists %v, want %v", got, want)

		waiter := c.acquire(command{Key: "primary", WaitMS: long})
		c.await("the waiter to queue", func() bool { return cluster.Query("primary").Waiters == 1 })
		waiter.cancel()
		waiter.fails(adapter.Cancelled)
		c.await("the waiter to leave", func() bool { return cluster.Query("primary").Waiters == 0 })

		primary.release(long).succeeds()
		c.acquire(command{Key: "primary"}).fails(adapter.Timeout)
	}},
}

// survivesFailover requires that a holder and a waiter carry on after a fault of the leader.
func survivesFailover(c *trial, fault func(*clustertest.Node)) {
	cluster := c.realCluster()
	holder := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 15_000})
	token := holder.succeeds().Token
	waiter := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	queued := func() bool { return cluster.Query("k").Waiters == 1 }
	c.await("the waiter to queue", queued)
	fault(cluster.WaitLeader())
	c.await("the waiter to queue at the new leader", func() bool { return waiter.done() || queued() })
	c.require(holder.held() && !waiter.done(), "the holder or the waiter did not survive the failover")
	holder.release(0).succeeds()
	next := waiter.succeeds().Token
	c.require(next > token && cluster.Query("k").Token == next, "the waiter has token %d after %d", next, token)
}

var acceptedMetric = regexp.MustCompile(`(?m)^holdfast_sessions_accepted_total.*`)

// failsOverWithoutAHandshake kills the leader under a holder and a waiter, and counts the other nodes' connections.
func failsOverWithoutAHandshake(c *trial) {
	dir := c.t.TempDir()
	out, err := exec.Command(clustertest.Binary(c.t), "certs", dir, "--peers", "n1=127.0.0.1").CombinedOutput()
	c.require(err == nil, "holdfast certs: %v: %s", err, out)
	cluster := clustertest.Start(c.t, 3, "--client-tls-cert", dir+"/n1.pem", "--client-tls-key", dir+"/n1-key.pem")
	c.open(command{Endpoints: strings.Split(cluster.Endpoints(), ","), CA: dir + "/ca.pem", ConnectMS: 10_000})
	holder := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	token := holder.succeeds().Token
	waiter := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	for _, n := range cluster.Nodes {
		c.await("a session with "+n.ID, func() bool {
			s, err := n.Status()
			return err == nil && s.Sessions > 0 && (s.Role != "leader" || s.Waiters == 1)
		})
	}
	old := cluster.WaitLeader()
	accepted := func() (counts []string) {
		for _, n := range cluster.Others(old) {
			_, metrics, err := n.Get("/metrics")
			c.require(acceptedMetric.MatchString(metrics), "no metrics from %s: %v", n.ID, err)
			counts = append(counts, acceptedMetric.FindString(metrics))
		}
		return counts
	}
	before := accepted()
	old.Kill()
	holder.release(0).succeeds()
	c.require(waiter.succeeds().Token > token, "the waiter's token is not the later one")
	after := accepted()
	c.require(slices.Equal(before, after), "the leader change needed new connections: %q, then %q", before, after)
}

// realCluster starts three nodes and opens the client with their addresses.
func (c *trial) realCluster() *clustertest.Cluster {
	cluster := clustertest.Start(c.t, 3)
	c.open(command{Endpoints: strings.Split(cluster.Endpoints(), ","), Cluster: cluster.Name})
	return cluster
}
