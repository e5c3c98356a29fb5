package systemtest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// Faults of nodes, and operators' changes. Each function injects one, undoes it, and waits for the cluster to
// recover.

func (n *nemesis) killLeader()       { n.down("kill -9", n.leader(), (*Node).Kill, false) }
func (n *nemesis) killFollower()     { n.down("kill -9", n.follower(), (*Node).Kill, false) }
func (n *nemesis) stopLeader()       { n.down("stop", n.leader(), (*Node).Stop, false) }
func (n *nemesis) stopFollower()     { n.down("stop", n.follower(), (*Node).Stop, false) }
func (n *nemesis) powerOffLeader()   { n.down("power loss", n.leader(), (*Node).PowerOff, true) }
func (n *nemesis) powerOffFollower() { n.down("power loss", n.follower(), (*Node).PowerOff, true) }

// down ends a node and restarts it, sometimes before the others have noticed.
func (n *nemesis) down(kind string, node *Node, end func(*Node), stalls bool) {
	defer n.fault(kind, node, stalls)()
	term := n.c.Term()
	end(node)
	if n.rng.IntN(4) > 0 {
		n.serves(node, term)
	}
	node.Start()
}

func (n *nemesis) killAll() {
	defer n.fault("kill -9 of all", nil, false)()
	for _, node := range n.c.Nodes {
		node.Kill()
	}
	for _, i := range n.rng.Perm(len(n.c.Nodes)) {
		n.c.Nodes[i].Start()
	}
}

// longOutage leaves no quorum for longer than any lease of the workload. The workload then runs until the leases
// that the outage prolonged have expired.
func (n *nemesis) longOutage() {
	const longestLease = 4 * time.Second // of the clients of verify.RunWorkload
	n.Probe(n.c.Client())
	time.Sleep(longestLease) // so that some holders have abandoned their locks
	over := n.fault("kill -9 of a majority", nil, false)
	majority := []*Node{n.leader(), n.follower()}
	for _, node := range majority {
		node.Kill()
	}
	time.Sleep(2 * longestLease)
	for _, node := range majority {
		node.Start()
	}
	over()
	recovered := n.Now()
	time.Sleep(longestLease)
	probed := func(op verify.Op) bool { return op.Client == loadtest.ProbeClient && op.Call > recovered }
	if !slices.ContainsFunc(n.History().Ops, probed) {
		n.t.Error("the probe was granted nothing after the outage")
	}
}

// rollingRestart restarts the nodes one by one, as an upgrade does. Only the leader's restart may cause a leader
// change, and every queued waiter must be answered or redirected.
func (n *nemesis) rollingRestart() {
	for _, node := range n.c.Nodes {
		over, want := n.fault("restart", node, false), n.c.Term()
		if node == n.leader() {
			want++
		}
		node.Stop()
		node.Start()
		over()
		if term := n.c.Term(); term != want {
			n.t.Errorf("term %d after the restart of %s, want %d", term, node.ID, want)
		}
	}
	for _, op := range n.History().Ops {
		if op.Queued != 0 && op.Result == verify.Unknown {
			n.t.Errorf("%v, queued at %v, got no reply during a clean restart", &op, op.Queued)
		}
	}
}

func (n *nemesis) freeze() { n.frozen(n.node(), 200*time.Millisecond, 3*time.Second) }

// freezeLeaderLong outlasts every lease in its scenario.
func (n *nemesis) freezeLeaderLong() { n.frozen(n.leader(), 7*time.Second, 8*time.Second) }

func (n *nemesis) frozen(node *Node, least, most time.Duration) {
	defer n.fault("freeze", node, true)()
	node.Freeze()
	n.sleepBetween(least, most)
	node.Thaw()
}

func (n *nemesis) slowDisk() {
	node := n.node()
	defer n.fault("slow disk", node, false)()
	node.SetDiskLatency(upTo(n.rng, 150*time.Millisecond))
	n.sleepBetween(500*time.Millisecond, 2*time.Second)
	node.SetDiskLatency(DiskLatency)
	time.Sleep(2 * 150 * time.Millisecond) // an fsync in progress, and one that waits for it
}

func (n *nemesis) transfer() {
	target := n.follower()
	defer n.fault("transfer to "+target.ID, n.leader(), false)()
	n.c.WaitApplied(target)
	n.c.Transfer(target)
}

func (n *nemesis) wipe() { n.newDisk(n.follower(), false) }

// replaceMembers replaces disks and removes members, some during a partition.
func (n *nemesis) replaceMembers() {
	n.removePartitioned(n.node())
	n.newDisk(n.leader(), n.rng.IntN(2) == 0)
	n.removePartitioned(n.leader())
	n.newDisk(n.node(), true)
}

// newDisk replaces a node with one that has an empty disk, and optionally partitions it while it catches up.
func (n *nemesis) newDisk(node *Node, cut bool) {
	over, was := n.fault("lose the disk", node, false), node.Status().Incarnation
	node.Kill()
	n.leader()
	node.WipeDisk()
	node.Start()
	if cut {
		n.sleepBetween(0, Prompt)
		n.c.Isolate(node)
		time.Sleep(300 * time.Millisecond)
		n.c.Net.Heal()
	}
	over()
	if node.Status().Incarnation == was || n.c.Voters() != "n1 n2 n3" {
		n.t.Errorf("%s kept its incarnation, or is not among the voters %s", node.ID, n.c.Voters())
	}
}

// removePartitioned removes a node while it is partitioned, so that it does not learn of its removal. It must not
// disrupt the cluster when the partition heals.
func (n *nemesis) removePartitioned(node *Node) {
	defer n.fault("remove while cut off", node, false)()
	n.c.Isolate(node)
	check(n.t, n.c.WaitLeader(node).Change("/v1/members/remove", adminapi.Change{Node: node.ID}))
	n.c.Net.Heal()
	term := n.c.Term()
	Eventually(n.t, func() error {
		if s := node.Status(); !strings.Contains(s.Waiting, "this node was removed") {
			return fmt.Errorf("%s waits for %q", node.ID, s.Waiting)
		}
		return nil
	})
	time.Sleep(2 * heartbeatTimeout)
	if now := max(node.Status().Term, n.c.Term()); now > term {
		n.t.Errorf("%s, which was removed, has moved the term from %d to %d", node.ID, term, now)
	}
	check(n.t, n.leader().Change("/v1/members/add", adminapi.Change{Node: node.ID, Addr: node.Peer}))
}
