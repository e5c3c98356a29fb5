//go:build integration

package clustertest

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
)

// Process and network faults. Each function injects one fault, undoes it, and waits for the cluster to
// recover.

func (n *nemesis) killLeader() { n.down("kill -9", n.leader(), (*Node).Kill) }

func (n *nemesis) killFollower() { n.down("kill -9", n.follower(), (*Node).Kill) }

func (n *nemesis) stopLeader() { n.down("stop", n.leader(), (*Node).Stop) }

func (n *nemesis) stopFollower() { n.down("stop", n.follower(), (*Node).Stop) }

// down stops a node and restarts it, sometimes before the others have noticed.
func (n *nemesis) down(kind string, node *Node, end func(*Node)) {
	over := n.fault(kind, node, false)
	end(node)
	if n.rng.IntN(4) > 0 {
		n.serves(node)
	}
	node.Start()
	n.healed()
	over()
}

// killAll kills all nodes at once.
func (n *nemesis) killAll() {
	over := n.fault("kill -9 of all", nil, false)
	for _, node := range n.c.Nodes {
		node.Kill()
	}
	for _, i := range n.rng.Perm(len(n.c.Nodes)) {
		n.c.Nodes[i].Start()
	}
	n.healed()
	over()
}

func (n *nemesis) pauseLeader() { n.pause(n.leader()) }

func (n *nemesis) pauseFollower() { n.pause(n.follower()) }

func (n *nemesis) pause(node *Node) {
	over := n.fault("SIGSTOP", node, true)
	node.Pause()
	n.serves(node)
	n.sleepBetween(0, 2*time.Second)
	node.Continue()
	n.healed()
	over()
}

// cutClients breaks all sessions with the leader, some in the middle of a frame.
func (n *nemesis) cutClients() {
	leader := n.leader()
	over := n.fault("cut sessions", leader, false)
	link := leader.ClientLink()
	for range 5 {
		link.End([]proxy.How{proxy.Reset, proxy.Orderly}[n.rng.IntN(2)])
		if n.c.clientTLS != nil { // let the clients reconnect, or every cut would fall within a handshake
			link.Set(proxy.Faults{})
			n.sleepBetween(100*time.Millisecond, 200*time.Millisecond)
		}
		link.Set(proxy.Faults{Up: proxy.Flow{CutAfter: n.rng.Int64N(300)}, Down: proxy.Flow{CutAfter: n.rng.Int64N(300)}})
		n.sleepBetween(50*time.Millisecond, 200*time.Millisecond)
	}
	link.Set(proxy.Faults{})
	over()
}

// isolateLeader partitions the leader from its peers. Clients still reach it.
func (n *nemesis) isolateLeader() {
	node := n.leader()
	over := n.fault("isolate", node, false)
	n.c.Isolate(node)
	n.serves(node)
	n.c.HealPaths()
	n.healed()
	over()
}

// wallClocks sets one node's wall clock an hour ahead or behind, or makes it jump between the two every
// second, and then makes that node the leader.
func (n *nemesis) wallClocks() {
	node := n.follower()
	skew := []string{"1h", "-1h", "1h,-1h"}[n.rng.IntN(3)]
	over := n.fault("wall clock "+skew, node, false)
	node.Stop()
	node.Env = []string{"CLUSTERTEST_WALL_CLOCK=" + skew}
	node.Start()
	n.healed()
	for range 3 { // the wall clock matters only at the start of a term
		n.c.promote(node)
		n.c.WaitReady()
		n.c.promote(n.c.Others(node)[0])
		n.healed()
	}
	over()
}
