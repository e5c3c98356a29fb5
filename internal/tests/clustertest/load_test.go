//go:build integration

package clustertest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// load is a running workload and its history.
type load struct {
	t   *testing.T
	c   *Cluster
	rec *loadtest.Recording

	undone time.Duration // when the last fault was undone
}

// startLoad runs clients against the cluster, through its proxies if it has any. They stop at the end of
// the test at the latest.
func startLoad(t *testing.T, c *Cluster, seed uint64, clients, keys, loners int, options ...func(*verify.Workload)) *load {
	cfg := verify.Workload{Clients: clients, Loners: loners, Seed: seed, Names: map[string]string{}}
	for _, n := range c.Nodes {
		cfg.Endpoints = append(cfg.Endpoints, n.Advertised())
		cfg.Names[n.Advertised()] = n.ID
		if n.HTTP != "" { // no proxy is in front of this port
			cfg.HTTPEndpoints, cfg.HTTPClients = append(cfg.HTTPEndpoints, n.HTTP), 4
			cfg.Names[n.HTTP] = n.ID
		}
	}
	if c.clientTLS != nil {
		cfg.Dial = tlsDialer(c.clientTLS, time.Second) // the workload's default; a frozen node completes no handshake
		cfg.DialHTTP = cfg.Dial
	}
	for i := range keys {
		cfg.Keys = append(cfg.Keys, fmt.Sprint("key", i))
	}
	for _, apply := range options {
		apply(&cfg)
	}
	return &load{t: t, c: c, rec: loadtest.Record(t, cfg)}
}

// startMixedLoad runs every kind of client, and returns once they are warmed up.
func startMixedLoad(t *testing.T, c *Cluster, seed uint64) *load {
	t.Helper()
	l := startLoad(t, c, seed, 0, 0, 0, loadtest.Mixed)
	Eventually(t, l.rec.WarmedUp)
	return l
}

// healed records that no fault is active, and waits for the cluster to be ready.
func (l *load) healed() {
	l.t.Helper()
	l.undone = l.rec.Now()
	l.c.WaitReady()
}

// calm waits until the cluster is ready and grants locks, runs for one more second, and returns the
// history.
func (l *load) calm() *verify.History {
	if l.undone == 0 {
		l.undone = l.rec.Now()
	}
	l.c.WaitReady()
	Eventually(l.t, func() error {
		for _, v := range verify.Recovered(l.rec.History(), l.undone, Patience) {
			return errors.New(v.Text)
		}
		return nil
	})
	At(time.Now().Add(time.Second))
	return l.rec.Stop()
}

// fault records a fault that lasts until the returned function is called. That function also determines
// whether the fault caused a failover.
func (l *load) fault(kind string, n *Node, stalls bool) (over func()) {
	l.t.Helper()
	f := verify.Fault{Kind: kind, Stalls: stalls}
	if n != nil {
		f.Node = n.ID
	}
	return l.rec.Fault(f, l.term)
}

func (l *load) term() uint64 { return l.c.WaitLeader().status().Term }

// verify runs every check on the history. Its time limits are only for a cluster that is stuck: the exact ones are
// checked in virtual time.
func (l *load) verify(h *verify.History) verify.Coverage {
	l.t.Helper()
	return loadtest.Check(l.t, h, verify.Options{Lateness: verify.Lateness{Calm: Patience}, Stopped: l.undone, Recover: Patience, Limit: time.Minute})
}

// sameState waits until all nodes have applied the same entries, and compares their state. It takes some
// locks first, so that the state is not empty.
func sameState(t *testing.T, c *Cluster) {
	t.Helper()
	for range 5 { // fresh keys, because it may be called twice on one cluster
		c.Obtain(fmt.Sprint("state", NewOwner()), 200)
	}
	var all []adminapi.Digest
	Eventually(t, func() error {
		all = all[:0]
		for _, n := range c.Nodes {
			d := n.Digest()
			all = append(all, d)
			if d.AppliedIndex != all[0].AppliedIndex {
				return fmt.Errorf("one node has applied %d entries, another %d", all[0].AppliedIndex, d.AppliedIndex)
			}
			if d.Configuration != all[0].Configuration {
				return fmt.Errorf("at index %d the configuration of %s differs from that of %s", d.AppliedIndex, n.ID, c.Nodes[0].ID)
			}
		}
		return nil
	})
	for i, d := range all {
		if d.Digest != all[0].Digest {
			t.Errorf("after the same %d entries %s has\n%+v\nand %s\n%+v", d.AppliedIndex, c.Nodes[i].ID, c.Nodes[i].Locks(""), c.Nodes[0].ID, c.Nodes[0].Locks(""))
		}
		if held := c.Nodes[i].Locks("").Total; held < 5 {
			t.Errorf("%s has %d locks", c.Nodes[i].ID, held)
		}
	}
}
