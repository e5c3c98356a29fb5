package clustertest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// nemesis does harm to a cluster under load.
type nemesis struct {
	*load
	rng *rand.Rand
}

// batch is how many rounds share one history where nothing else is said: an order of all
// operations of a key is looked for, and a long history helps nobody to understand a short
// fault.
const batch = 8

// scenario is a kind of harm, done again and again to a cluster of three.
type scenario struct {
	name   string
	rounds amount
	flags  []string // of the nodes
	disks  bool     // each node has a Disk of its own
	harm   func(*nemesis)
	// bothStores runs the scenario once per log store. It is for faults that test recovery from disk.
	bothStores bool
	alone      bool          // each round has a history of its own
	lease      time.Duration // of the lock that is renewed all the while; 0 is more than any fault lasts
	// covers says what must have happened in each history; nil if nothing has to.
	covers func(verify.Coverage) bool
}

// run runs the scenario on each of its log stores. HOLDFAST_TEST_LOG_STORE restricts it to one.
func (s scenario) run(t *testing.T) {
	t.Parallel()
	if !s.bothStores || os.Getenv("HOLDFAST_TEST_LOG_STORE") != "" {
		s.runWith(t)
		return
	}
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			s.runWith(t, "--log-store", store)
		})
	}
}

// runWith makes the cluster and does the harm. After each batch everything that clients
// saw is judged. A lock that is renewed lives through it all, tokens rise from one
// batch to the next, and in the end all nodes have made the same of the same entries, and
// what clients were told is what the log says was done.
func (s scenario) runWith(t *testing.T, flags ...string) {
	start := seed(t)
	c := newCluster(t, &Cluster{Flags: slices.Concat(brisk, s.flags, flags), proxied: true}, 3)
	if s.disks {
		for _, n := range c.Nodes {
			n.Disk = NewDisk(t, 120)
			n.Dir = n.Disk.Path(n.ID)
		}
	}
	c.Start()
	c.WaitReady()
	kept := hold(t, c, cmp.Or(s.lease, time.Minute))
	var highest uint64
	var histories []*verify.History
	var gone []time.Duration
	together := batch
	if s.alone {
		together = 1
	}
	for left := s.rounds.rounds(t); left > 0; left -= together {
		n := &nemesis{load: startLoad(t, c, start, 12, 3, 3), rng: rand.New(rand.NewPCG(start, 1<<32))}
		for range min(left, together) {
			s.harm(n)
		}
		h := n.calm()
		if cover := n.judge(h); s.covers != nil && !s.covers(cover) {
			t.Errorf("not tested enough: %+v", cover)
		}
		highest = rising(t, h, highest)
		histories, gone = append(histories, h), append(gone, outages(h)...)
		if t.Failed() {
			return
		}
		start++
	}
	if err := kept.Err(); err != nil {
		t.Errorf("a lock that was renewed all the while: %v", err)
	} else if err := freeOrHeld(c.Query(kept.Key()), kept.Token()); err != nil {
		t.Errorf("a lock that is believed in: %v", err)
	}
	// Who waits for the end of a lease adds to it: the drill measures what the service takes.
	t.Logf("%d faults; nothing was executed for %v in the median, %v at most", len(gone), verify.Percentile(gone, 50), verify.Percentile(gone, 100))
	sameState(t, c)
	log, whole := executed(t, c.Others(c.WaitLeader())[0])
	if !whole {
		t.Log("the log does not reach back to the beginning: what was done is not compared with it")
		return
	}
	for _, h := range histories {
		for _, v := range verify.Log(h, log) {
			t.Error(v)
		}
	}
}

// outages is the longest time without an executed request in each fault of a history.
func outages(h *verify.History) (all []time.Duration) {
	gaps := verify.Gaps(h, 0)
	for _, f := range h.Faults {
		var longest time.Duration
		for _, g := range gaps {
			if g.From < f.To && f.From < g.To {
				longest = max(longest, g.To-g.From)
			}
		}
		all = append(all, longest)
	}
	return all
}

// hold takes a lock as users do.
func hold(t *testing.T, c *Cluster, lease time.Duration) *client.Lock {
	t.Helper()
	var endpoints []string
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.Advertised())
	}
	cl, err := client.Open(t.Context(), endpoints)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	lock, err := cl.Acquire(t.Context(), "kept", client.WithLease(lease))
	if err != nil {
		t.Fatal(err)
	}
	return lock
}

// rising checks that all tokens of a history are higher than those before it.
func rising(t *testing.T, h *verify.History, before uint64) (highest uint64) {
	t.Helper()
	highest = before
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Result != verify.Acquired {
			continue
		}
		if op.Token <= before {
			t.Errorf("%v: token %d was given long before", op, before)
		}
		highest = max(highest, op.Token)
	}
	return highest
}

// lasting lets some time between least and most pass.
func (n *nemesis) lasting(least, most time.Duration) {
	At(time.Now().Add(least + time.Duration(n.rng.Int64N(int64(most-least)))))
}

func (n *nemesis) leader() *Node { return n.c.WaitLeader() }

func (n *nemesis) follower() *Node {
	return n.c.Others(n.leader())[n.rng.IntN(len(n.c.Nodes)-1)]
}

func (n *nemesis) node() *Node { return n.c.Nodes[n.rng.IntN(len(n.c.Nodes))] }

// serves expects that somebody else than the given node grants locks within limit.
func (n *nemesis) serves(not *Node, limit time.Duration) {
	n.t.Helper()
	n.leads(n.c.Others(not), limit)
}

// leads expects that one of these nodes grants locks within limit.
func (n *nemesis) leads(some []*Node, limit time.Duration) {
	n.t.Helper()
	began := n.rec.Now()
	Within(n.t, soon(limit), func() error {
		var ids []string
		for _, node := range some {
			if ids = append(ids, node.ID); !node.Running() {
				continue
			}
			if s, err := node.Status(); err == nil && s.Role == "leader" && s.Ready {
				return nil
			}
		}
		return fmt.Errorf("none of %v leads, %v after the fault", ids, n.rec.Now()-began)
	})
}

// promote has a node lead, however many elections that nobody asked for come in between.
func (n *nemesis) promote(node *Node) {
	Eventually(n.t, func() error {
		if s, err := node.Status(); err == nil && s.Role == "leader" && s.Ready {
			return nil
		}
		n.c.CLI("leader", "transfer", node.ID).Wait(Patience)
		return fmt.Errorf("%s does not lead", node.ID)
	})
}

// lively expects that clients get something done before anything is done to the cluster.
func (n *nemesis) lively() {
	n.t.Helper()
	const least = 50
	Eventually(n.t, func() error {
		_, before := n.rec.Since(0)
		At(time.Now().Add(time.Second))
		if _, now := n.rec.Since(before); now-before < least {
			return fmt.Errorf("%d operations in a second, before any fault; want %d", now-before, least)
		}
		return nil
	})
}
