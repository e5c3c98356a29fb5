//go:build integration

package clustertest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// nemesis injects faults into a cluster under load.
type nemesis struct {
	*load
	rng *rand.Rand
}

// batch is the default number of rounds per history. The linearizability search covers all operations on
// a key, and a long history makes a short fault hard to debug.
const batch = 8

// scenario is one kind of fault, injected repeatedly into a three-node cluster.
type scenario struct {
	name   string
	rounds amount
	flags  []string // extra flags for the nodes
	disks  bool     // each node has a Disk of its own
	inject func(*nemesis)
	// bothStores runs the scenario once per log store. It is for faults that test recovery from disk.
	bothStores bool
	separate   bool // each round has a history of its own
	// tls selects mutual TLS at the default scale. With bothStores it applies to wal, and bolt gets the opposite.
	tls bool
	// partitions keeps the peer proxies in a TLS run, and with them plain peer ports.
	partitions bool
	// covers reports whether a history exercised enough. It may be nil.
	covers func(verify.Coverage) bool
}

// run runs the scenario on each of its log stores and transports. HOLDFAST_TEST_LOG_STORE restricts it to one store.
func (s scenario) run(t *testing.T) {
	t.Parallel()
	if !s.bothStores || os.Getenv("HOLDFAST_TEST_LOG_STORE") != "" {
		s.runOnTransports(t, s.tls)
		return
	}
	for store, useTLS := range map[string]bool{"wal": s.tls, "bolt": !s.tls} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			s.runOnTransports(t, useTLS, "--log-store", store)
		})
	}
}

// runOnTransports runs the scenario once per transport. The default scale has time for only one, which useTLS selects.
func (s scenario) runOnTransports(t *testing.T, useTLS bool, flags ...string) {
	transports := []string{plainTCP}
	switch {
	case *transportFlag != "":
		transports = []string{*transportFlag}
	case *scaleFlag != "test":
		transports = []string{plainTCP, mutualTLS}
	case useTLS:
		transports = []string{mutualTLS}
	}
	for _, transport := range transports {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			s.runWith(t, transport, flags...)
		})
	}
}

// runWith creates the cluster, injects the faults, and verifies the history after each batch. A
// continuously renewed lock must survive, and tokens must increase across batches. At the end all nodes
// must have the same state, and the histories must match the committed log.
func (s scenario) runWith(t *testing.T, transport string, flags ...string) {
	start := seed(t)
	c := newCluster(t, &Cluster{
		Flags: slices.Concat(briskTimeouts, s.flags, flags), HTTP: true, proxied: true,
		directPeers: transport == mutualTLS && !s.partitions,
	}, 3)
	if s.disks {
		for _, n := range c.Nodes {
			n.Disk = NewDisk(t, 120)
			n.Dir = n.Disk.Path(n.ID)
		}
	}
	c.useTransport(transport)
	c.Start()
	c.WaitReady()
	if transport == mutualTLS {
		requireMutualTLS(t, c)
	}
	kept := hold(t, c)
	var highest uint64
	var histories []*verify.History
	together := batch
	if s.separate {
		together = 1
	}
	for left := s.rounds.rounds(t); left > 0; left -= together {
		n := &nemesis{load: startMixedLoad(t, c, start), rng: rand.New(rand.NewPCG(start, 1<<32))}
		for range min(left, together) {
			s.inject(n)
		}
		h := n.calm()
		if cover := n.verify(h); s.covers != nil && !s.covers(cover) {
			t.Errorf("insufficient coverage: %+v", cover)
		}
		highest = rising(t, h, highest)
		histories = append(histories, h)
		if t.Failed() {
			return
		}
		start++
	}
	if err := kept.Err(); err != nil {
		t.Errorf("the continuously renewed lock was lost: %v", err)
	} else if err := freeOrHeld(c.Query(kept.Key()), kept.Token()); err != nil {
		t.Errorf("the client considers its lock valid, but the cluster does not: %v", err)
	}
	sameState(t, c)
	follower := c.Others(c.WaitLeader())[0]
	follower.Stop()
	loadtest.CheckLog(t, follower.Dir, histories...)
}

// hold takes a lock with the official client.
func hold(t *testing.T, c *Cluster) *client.Lock {
	t.Helper()
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.Advertised())
	}
	cl, err := client.Open(t.Context(), endpoints, client.WithTLS(c.clientTLS))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	lock, err := cl.Acquire(t.Context(), "kept", client.WithLease(client.MaxLease), client.WithRetry())
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

// rising checks that every token in a history is higher than before, and returns the highest.
func rising(t *testing.T, h *verify.History, before uint64) (highest uint64) {
	t.Helper()
	highest = before
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Result != verify.Acquired {
			continue
		}
		if op.Token <= before {
			t.Errorf("%v: token %d was granted in an earlier history", op, before)
		}
		highest = max(highest, op.Token)
	}
	return highest
}

// sleepBetween sleeps for a random time between least and most.
func (n *nemesis) sleepBetween(least, most time.Duration) {
	At(time.Now().Add(least + time.Duration(n.rng.Int64N(int64(most-least)))))
}

func (n *nemesis) leader() *Node { return n.c.WaitLeader() }

func (n *nemesis) follower() *Node {
	return n.c.Others(n.leader())[n.rng.IntN(len(n.c.Nodes)-1)]
}

func (n *nemesis) node() *Node { return n.c.Nodes[n.rng.IntN(len(n.c.Nodes))] }

// serves waits until a node other than the given one is a ready leader.
func (n *nemesis) serves(not *Node) {
	n.t.Helper()
	Eventually(n.t, func() error {
		for _, node := range n.c.Others(not) {
			if s, err := node.Status(); err == nil && s.Role == "leader" && s.Ready {
				return nil
			}
		}
		return fmt.Errorf("no node has taken over from %s", not.ID)
	})
}
