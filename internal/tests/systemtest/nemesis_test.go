package systemtest

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// TestFaults runs a loaded cluster through one kind of fault at a time.
func TestFaults(t *testing.T) {
	t.Parallel()
	bolt := func(c *node.Config) { c.Cluster.LogStore = cluster.LogStoreBolt }
	snapshots := func(c *node.Config) {
		c.Cluster.SnapshotInterval, c.Cluster.SnapshotThreshold, c.Cluster.TrailingLogs = 200*time.Millisecond, 20, 64
	}
	distant := func(c *node.Config) { c.Cluster.HeartbeatTimeout, c.Cluster.PeerTimeout = 2*time.Second, 5*time.Second }
	for _, s := range []scenario{
		{name: "leader killed", inject: (*nemesis).killLeader, covers: failedOver},
		{name: "leader loses power", inject: (*nemesis).powerOffLeader, covers: failedOver},
		{name: "all killed", inject: (*nemesis).killAll},
		{name: "all killed on bolt", inject: (*nemesis).killAll, tune: bolt},
		{name: "long outage", inject: (*nemesis).longOutage, covers: failedOver},
		{name: "rolling restart", inject: (*nemesis).rollingRestart, covers: failedOver},
		{name: "leader frozen for longer than a lease", inject: (*nemesis).freezeLeaderLong, covers: failedOver, lease: 6 * time.Second},
		{name: "one-way partition", inject: (*nemesis).oneWay},
		{name: "majority and minority change places", inject: (*nemesis).flip, covers: failedOver},
		{name: "flapping leadership", inject: (*nemesis).flap, covers: failedOver},
		{name: "leader stopped while partitioned", inject: (*nemesis).stopCutOff, covers: failedOver},
		{name: "transfer", inject: (*nemesis).transfer, covers: failedOver},
		{name: "transfer cut off", inject: (*nemesis).transferCutOff},
		{name: "wide-area network", inject: (*nemesis).wideArea, tune: distant},
		{name: "disk lost", inject: (*nemesis).wipe, tune: snapshots},
		{name: "members come and go", inject: (*nemesis).replaceMembers, covers: failedOver},
	} {
		t.Run(s.name, s.run)
	}
}

func failedOver(c verify.Coverage) bool { return c.FailOvers > 0 }

// TestNemesis injects random faults. A history without an expiry, an unknown result, a timeout or a failover
// proves too little, and fails.
func TestNemesis(t *testing.T) {
	t.Parallel()
	scenario{inject: func(n *nemesis) {
		n.killLeader()
		n.cutClients()
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
			n.any()
		}
	}, covers: func(c verify.Coverage) bool {
		return c.Expiries > 0 && c.Unknown > 0 && c.FailOvers > 0 && c.Timeouts > 0
	}}.run(t)
}

// scenario injects faults into a three-node cluster under load.
type scenario struct {
	name   string
	tune   func(*node.Config)
	inject func(*nemesis)
	lease  time.Duration              // of the continuously renewed lock; 0 outlasts any fault
	covers func(verify.Coverage) bool // reports whether a history exercised enough; may be nil
}

// run verifies the history of each seed. Also, a lock that the Go client renews throughout must survive, no jobs
// may overlap, all nodes must end in the same state, and the history must match the committed log.
func (s scenario) run(t *testing.T) {
	forSeeds(t, Config{Tune: s.tune}, func(t *testing.T, c *Cluster, seed uint64) {
		lease := time.Minute
		if s.lease > 0 {
			lease = s.lease
		}
		kept, err := c.Client().Acquire(t.Context(), "kept", client.WithLease(lease))
		check(t, err)
		jobs := startContest(t, c, rand.New(rand.NewPCG(seed, 1<<35)), "contested", promisedLease)
		workload := c.Workload(seed)
		loadtest.Mixed(&workload)
		n := newNemesis(t, c, workload)
		Eventually(t, n.WarmedUp)
		s.inject(n)

		// The cluster is ready, so a new client is served at once.
		calm, conn := n.Now(), c.WaitReady().Dial()
		conn.Lock("after", 200)
		elapsed(t, "a grant", n.Time(calm), 0, recoveryLimit)
		time.Sleep(tickInterval)
		h := n.Stop()
		jobs.stop()
		cover := loadtest.Check(t, h, verify.Options{Lateness: verify.Lateness{Calm: tickInterval}, Limit: time.Minute})
		if s.covers != nil && !s.covers(cover) {
			t.Errorf("insufficient coverage: %+v", cover)
		}
		if err := kept.Err(); err != nil {
			t.Errorf("the continuously renewed lock was lost: %v", err)
		}
		heldBy(t, c.WaitReady().Dial(), kept.Key(), kept.Token())
		c.CheckReplicas()
		follower := c.Others(c.Leader())[0]
		follower.Stop()
		loadtest.CheckLog(t, follower.Config.Cluster.DataDir, h)
	})
}

// nemesis injects faults into a cluster, and records them in the history of a workload.
type nemesis struct {
	*loadtest.Recording
	t   *testing.T
	c   *Cluster
	rng *rand.Rand
}

func newNemesis(t *testing.T, c *Cluster, w verify.Workload) *nemesis {
	return &nemesis{loadtest.Record(t, w), t, c, rand.New(rand.NewPCG(w.Seed, 1<<32))}
}

// faults returns the faults that suit every workload.
func (n *nemesis) faults() []func() {
	return []func(){
		n.killLeader, n.killFollower, n.powerOffLeader, n.powerOffFollower, n.stopLeader, n.stopFollower, n.freeze,
		n.killAll, n.wipe, n.slowDisk, n.cutClients, n.holdClients, n.slowClients, n.lossyPeers,
		n.isolate, n.oneWay, n.flip, n.flap, n.stopCutOff, n.transfer, n.transferCutOff,
	}
}

// any injects one random fault.
func (n *nemesis) any() {
	all := n.faults()
	all[n.rng.IntN(len(all))]()
}

// fault records a fault, which lasts until the returned function has seen the cluster ready again. stalls means
// that requests to the node may get neither a reply nor the end of their session. node may be nil.
func (n *nemesis) fault(kind string, node *Node, stalls bool) (over func()) {
	f := verify.Fault{Kind: kind, Stalls: stalls}
	if node != nil {
		f.Node = node.ID
	}
	record := n.Fault(f, n.c.Term)
	return func() {
		n.t.Helper()
		n.c.WaitReady()
		record()
	}
}

func (n *nemesis) sleepBetween(least, most time.Duration) {
	time.Sleep(least + upTo(n.rng, most-least))
}

func (n *nemesis) leader() *Node { return n.c.WaitLeader() }

func (n *nemesis) follower() *Node { return n.c.Others(n.leader())[n.rng.IntN(len(n.c.Nodes)-1)] }

func (n *nemesis) node() *Node { return n.c.Nodes[n.rng.IntN(len(n.c.Nodes))] }

// recoveryLimit is how long a connection that an earlier fault has stalled can delay the cluster: an RPC on it
// times out.
const recoveryLimit = peerTimeout + Prompt

// serves requires a node other than the given one to lead in time, now that the cluster has lost that one.
func (n *nemesis) serves(not *Node, term uint64) {
	n.t.Helper()
	lost := time.Now()
	leader := n.c.WaitLeader(not)
	elapsed(n.t, "a leader", lost, 0, recoveryLimit+FailoverLimit(leader.Status().Term-term+1))
}
