package clustertest

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/clustertest/proxy"
	"github.com/holdfast-lock/holdfast/cluster/verify"
)

// What is done to processes and to the links between them. Each function does one
// thing, undoes it, and waits until the cluster is well.

func (n *nemesis) killLeader() { n.down("kill -9", n.leader(), (*Node).Kill) }

func (n *nemesis) killFollower() { n.down("kill -9", n.follower(), (*Node).Kill) }

func (n *nemesis) stopLeader() { n.down("stop", n.leader(), (*Node).Stop) }

func (n *nemesis) stopFollower() { n.down("stop", n.follower(), (*Node).Stop) }

// down ends a node and starts it again, at times before the others have noticed.
func (n *nemesis) down(kind string, node *Node, end func(*Node)) {
	over := n.fault(kind, node, false)
	end(node)
	if n.rng.IntN(4) > 0 {
		n.serves(node, 2*time.Second)
	}
	node.Start()
	n.healed()
	over()
}

// killAll ends all nodes at once.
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

// rollingRestart stops and starts one node after the other, as an upgrade does. Each
// may cost one change of leader, and whoever is in a queue is answered or sent on. On
// a machine that is too busy for heartbeats there are elections that no restart is to
// blame for, and these may cost an answer.
func (n *nemesis) rollingRestart() {
	for _, node := range n.c.Nodes {
		over := n.fault("restart", node, false)
		from, term, expected := n.rec.Now(), n.term(), uint64(0)
		if node == n.leader() {
			expected = 1
		}
		node.Stop()
		node.Start()
		n.healed()
		over()
		if changes := n.term() - term; changes > expected {
			n.t.Logf("the restart of %s came with %d changes of leader, not %d", node.ID, changes, expected)
			if *slackFlag < time.Second {
				n.t.Fail()
			}
			continue
		}
		for _, op := range n.rec.History().Ops {
			if op.Queued != 0 && op.Result == verify.Unknown && op.Return > from {
				n.t.Errorf("%v, queued at %v, while %s was restarted in good order", &op, op.Queued, node.ID)
			}
		}
	}
}

func (n *nemesis) pauseLeader() { n.pause(n.leader(), 200*time.Millisecond, 3*time.Second) }

func (n *nemesis) pauseFollower() { n.pause(n.follower(), 200*time.Millisecond, 3*time.Second) }

// pauseLeaderLong freezes for longer than every lease of the load.
func (n *nemesis) pauseLeaderLong() { n.pause(n.leader(), 200*time.Millisecond, 10*time.Second) }

// freezeLeader freezes for longer than the lease of the lock that is renewed all the while.
func (n *nemesis) freezeLeader() {
	length := time.Duration((amount{10, 30, 30}).now(n.t)) * time.Second
	n.pause(n.leader(), length, length+time.Second)
}

func (n *nemesis) pause(node *Node, least, most time.Duration) {
	over := n.fault("SIGSTOP", node, true)
	node.Pause()
	n.lasting(least, most)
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
		link.Set(proxy.Faults{Up: proxy.Flow{CutAfter: n.rng.Int64N(300)}, Down: proxy.Flow{CutAfter: n.rng.Int64N(300)}})
		n.lasting(50*time.Millisecond, 200*time.Millisecond)
	}
	link.Set(proxy.Faults{})
	over()
}

// holdClients lets nothing through between clients and a node, in one direction or
// both.
func (n *nemesis) holdClients() {
	node := n.node()
	over := n.fault("hold sessions", node, true)
	kind := n.rng.IntN(3)
	node.ClientLink().Set(proxy.Faults{Up: proxy.Flow{Hold: kind != 0}, Down: proxy.Flow{Hold: kind != 1}})
	n.lasting(500*time.Millisecond, 2*time.Second)
	node.ClientLink().Set(proxy.Faults{})
	over()
}

func (n *nemesis) slowClients() {
	node := n.node()
	over := n.fault("slow sessions", node, false)
	slow := proxy.Flow{Delay: 50 * time.Millisecond, Jitter: 100 * time.Millisecond}
	node.ClientLink().Set(proxy.Faults{Up: slow, Down: slow})
	n.lasting(200*time.Millisecond, time.Second)
	node.ClientLink().Set(proxy.Faults{})
	over()
}

// isolate cuts a node off from the others; clients still reach it.
func (n *nemesis) isolate() { n.isolated(n.node()) }

func (n *nemesis) isolated(node *Node) {
	over := n.fault("isolate", node, false)
	n.c.Isolate(node)
	n.serves(node, 1500*time.Millisecond)
	n.lasting(0, 2*time.Second)
	n.c.HealPaths()
	n.healed()
	over()
}

// oneWay lets nothing of one node reach another, or nothing of it any other, or
// nothing of the others reach it.
func (n *nemesis) oneWay() {
	node := n.node()
	if n.rng.IntN(2) == 0 {
		node = n.leader()
	}
	others := n.c.Others(node)
	kind := n.rng.IntN(4)
	over := n.fault("one way "+[]string{"to " + others[0].ID, "from " + others[0].ID, "to all", "from all"}[kind], node, false)
	for _, other := range others[:1+kind/2] {
		if kind%2 == 0 {
			n.c.CutPath(node, other)
		} else {
			n.c.CutPath(other, node)
		}
	}
	if kind >= 2 { // the others can reach each other, and nobody else matters
		n.serves(node, 1500*time.Millisecond)
	} else { // one of the three can reach both others
		n.leads(n.c.Nodes, 1500*time.Millisecond)
	}
	n.lasting(0, 2*time.Second)
	n.c.HealPaths()
	n.healed()
	over()
}

// flip moves a partition from the leader to one node after the other without a moment
// of peace: who was in the majority finds itself alone.
func (n *nemesis) flip() {
	node := n.leader()
	over := n.fault("partitions in turn", nil, false)
	n.c.Isolate(node)
	n.serves(node, 1500*time.Millisecond)
	for range 3 {
		n.c.HealPaths()
		n.c.Isolate(n.node())
		n.lasting(100*time.Millisecond, 1500*time.Millisecond)
	}
	n.c.HealPaths()
	n.healed()
	over()
}

// flap takes leadership away as soon as somebody has it.
func (n *nemesis) flap() {
	over := n.fault("flapping leadership", nil, false)
	for range 5 {
		leader := n.leader()
		n.c.Isolate(leader)
		n.serves(leader, 1500*time.Millisecond)
		n.c.HealPaths()
	}
	n.healed()
	over()
}

// stopCutOff asks a leader to hand over that reaches only one other, or nobody. It
// ends in good time all the same, and the rest go on without it.
func (n *nemesis) stopCutOff() {
	leader := n.leader()
	over := n.fault("stop while cut off", leader, false)
	others := n.c.Others(leader)
	for _, other := range others[:1+n.rng.IntN(2)] {
		n.c.CutPath(leader, other)
		n.c.CutPath(other, leader)
	}
	leader.Stop()
	n.serves(leader, 2*time.Second)
	n.c.HealPaths()
	leader.Start()
	n.healed()
	over()
}

// transfer has another node lead, on an operator's word.
func (n *nemesis) transfer() {
	heir := n.follower()
	over := n.fault("transfer to "+heir.ID, n.leader(), false)
	n.c.operate("leader", "transfer", heir.ID)
	n.healed()
	over()
}

// transferCutOff cuts the two nodes off from each other while one hands over to the other.
// Whatever becomes of that, one of them serves on.
func (n *nemesis) transferCutOff() {
	leader, heir := n.leader(), n.follower()
	over := n.fault("transfer cut off to "+heir.ID, leader, false)
	// Slow enough for the word to be on its way when the path is cut.
	slow := proxy.Faults{Up: proxy.Flow{Delay: 50 * time.Millisecond}, Down: proxy.Flow{Delay: 50 * time.Millisecond}}
	leader.via.peer.Link(heir.ID).Set(slow)
	heir.via.peer.Link(leader.ID).Set(slow)
	logged := len(leader.Log())
	cli := n.c.CLI("leader", "transfer", heir.ID)
	Eventually(n.t, func() error {
		if !strings.Contains(leader.Log()[logged:], "handing over leadership") && !cli.Ended() {
			return fmt.Errorf("%s does not hand over", leader.ID)
		}
		return nil
	})
	n.c.CutPath(leader, heir)
	n.c.CutPath(heir, leader)
	cli.Wait(Patience)
	asked := time.Now()
	n.c.Obtain(fmt.Sprint("after", NewOwner()), 1)
	if took := time.Since(asked); took > soon(5*time.Second) {
		n.t.Errorf("the next lock took %v", took)
	}
	n.c.HealPaths()
	n.healed()
	over()
}

// wipe replaces a node's disk by an empty one.
func (n *nemesis) wipe() {
	node := n.follower()
	over := n.fault("wipe", node, false)
	node.Kill()
	node.WipeDisk()
	node.Start()
	n.healed()
	n.c.WaitVoters("n1 n2 n3")
	over()
}

// wallClocks sets the clock of one node an hour ahead, or back, or has it jump from one to the
// other each second, and makes it lead.
func (n *nemesis) wallClocks() {
	node := n.follower()
	skew := []string{"1h", "-1h", "1h,-1h"}[n.rng.IntN(3)]
	over := n.fault("wall clock "+skew, node, false)
	node.Stop()
	node.Env = []string{"CLUSTERTEST_WALL_CLOCK=" + skew}
	node.Start()
	n.healed()
	for range 3 { // what it reads at the beginning of a term is all that counts
		n.promote(node)
		n.c.WaitReady()
		n.promote(n.c.Others(node)[0])
		n.healed()
	}
	over()
}

// farAway moves the nodes to different continents, with lines that lose packets. The
// leader stays the same, or nearly so: with the timings for such a place.
func (n *nemesis) farAway() {
	for _, lose := range []int{10, 100, 300} { // of a thousand
		over := n.fault(fmt.Sprintf("75 ms and %d %% loss", lose/10), nil, false)
		far := proxy.Flow{Delay: 25 * time.Millisecond, Jitter: 100 * time.Millisecond, Lose: lose}
		term := n.term()
		for _, a := range n.c.Nodes {
			for _, b := range n.c.Others(a) {
				a.via.peer.Link(b.ID).Set(proxy.Faults{Up: far, Down: far})
			}
		}
		if lose == 10 {
			At(time.Now().Add(time.Duration((amount{3, 10, 60}).now(n.t)) * time.Second))
			if now := n.term(); now > term+1 {
				n.t.Errorf("%d elections within a minute with 1 %% loss", now-term)
			}
		} else {
			n.lasting(2*time.Second, 4*time.Second)
		}
		n.c.HealPaths()
		n.healed()
		over()
	}
}
