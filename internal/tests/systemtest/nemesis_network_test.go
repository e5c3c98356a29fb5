package systemtest

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Faults of the network. Each function injects one, undoes it, and waits for the cluster to recover.

// cutClients resets the sessions with the leader, whenever either side sends.
func (n *nemesis) cutClients() {
	leader := n.leader()
	defer n.fault("cut sessions", leader, true)() // a waiter does not notice if only the node's end is reset
	for i := range 4 {
		if i%2 == 0 {
			n.c.Net.Reject(leader.Host, ClientHost)
		} else {
			n.c.Net.Reject(ClientHost, leader.Host)
		}
		n.sleepBetween(50*time.Millisecond, 200*time.Millisecond)
		n.c.Net.Heal()
		n.sleepBetween(50*time.Millisecond, 200*time.Millisecond)
	}
}

// holdClients drops the packets between the clients and a node, in one direction or both.
func (n *nemesis) holdClients() {
	node, kind := n.node(), n.rng.IntN(3)
	defer n.fault("hold sessions", node, true)()
	if kind != 0 {
		n.c.Net.Cut(ClientHost, node.Host)
	}
	if kind != 1 {
		n.c.Net.Cut(node.Host, ClientHost)
	}
	n.healAfter(500*time.Millisecond, time.Second)
}

func (n *nemesis) slowClients() {
	node := n.node()
	defer n.fault("slow sessions", node, false)()
	n.latency(ClientHost, node.Host, 50*time.Millisecond+upTo(n.rng, 100*time.Millisecond))
	n.sleepBetween(200*time.Millisecond, time.Second)
	n.latency(ClientHost, node.Host, memnet.DefaultLatency)
}

func (n *nemesis) latency(a, b string, d time.Duration) {
	n.c.Net.SetLatency(a, b, d)
	n.c.Net.SetLatency(b, a, d)
}

// healAfter ends a fault that has just begun after a random time.
func (n *nemesis) healAfter(least, most time.Duration) {
	began := time.Now()
	n.sleepBetween(least, most)
	n.heal(began)
}

// heal ends the faults of the network, and waits for the connections that have been stalled since began. Their
// retransmission timeout has doubled, so they may take as long again.
func (n *nemesis) heal(began time.Time) {
	n.c.Net.Heal()
	time.Sleep(min(time.Since(began)+memnet.MinRTO, peerTimeout) + Prompt)
}

func (n *nemesis) betweenPeers(change func(from, to string)) {
	for _, from := range n.c.Nodes {
		for _, to := range n.c.Others(from) {
			change(from.Host, to.Host)
		}
	}
}

func (n *nemesis) lossyPeers() {
	defer n.fault("10 % loss", nil, false)()
	n.betweenPeers(func(from, to string) { n.c.Net.SetLoss(from, to, 0.1) })
	n.healAfter(500*time.Millisecond, 2*time.Second)
}

// isolate partitions a node from its peers. Clients still reach it.
func (n *nemesis) isolate() {
	node, term, began := n.node(), n.c.Term(), time.Now()
	defer n.fault("isolate", node, false)()
	n.c.Isolate(node)
	n.serves(node, term)
	n.sleepBetween(0, time.Second)
	n.heal(began)
}

// oneWay creates an asymmetric partition: from or to one peer, or from or to all peers.
func (n *nemesis) oneWay() {
	node, term, began := n.node(), n.c.Term(), time.Now()
	if n.rng.IntN(2) == 0 {
		node = n.leader()
	}
	others, kind := n.c.Others(node), n.rng.IntN(4)
	defer n.fault("one way "+[]string{"to " + others[0].ID, "from " + others[0].ID, "to all", "from all"}[kind], node, false)()
	for _, other := range others[:1+kind/2] {
		if kind%2 == 0 {
			n.c.Net.Cut(node.Host, other.Host)
		} else {
			n.c.Net.Cut(other.Host, node.Host)
		}
	}
	if kind >= 2 { // the other two still form a quorum
		n.serves(node, term)
	}
	n.sleepBetween(2*heartbeatTimeout, time.Second)
	n.serves(nil, term) // otherwise one node still reaches both others
	n.heal(began)
}

// flip moves a partition from the leader to one node after another without a pause, so that a member of the
// majority suddenly finds itself alone.
func (n *nemesis) flip() {
	leader, term, began := n.leader(), n.c.Term(), time.Now()
	defer n.fault("partitions in turn", nil, false)()
	n.c.Isolate(leader)
	n.serves(leader, term)
	for range 3 {
		n.c.Net.Heal()
		n.c.Isolate(n.node())
		n.sleepBetween(100*time.Millisecond, time.Second)
	}
	n.heal(began)
}

// flap partitions each new leader as soon as it is elected.
func (n *nemesis) flap() {
	began := time.Now()
	defer n.fault("flapping leadership", nil, false)()
	for range 5 {
		leader, term := n.leader(), n.c.Term()
		n.c.Net.Heal()
		n.c.Isolate(leader)
		n.serves(leader, term)
	}
	n.heal(began)
}

// stopCutOff stops a leader that reaches one peer or none for its leadership transfer. It must still exit in
// time, and the others must continue.
func (n *nemesis) stopCutOff() {
	leader, term, began := n.leader(), n.c.Term(), time.Now()
	defer n.fault("stop while cut off", leader, false)()
	for _, other := range n.c.Others(leader)[:1+n.rng.IntN(2)] {
		n.c.Net.Partition([]string{leader.Host}, []string{other.Host})
	}
	leader.Stop()
	elapsed(n.t, "the exit", began, 0, ShutdownGrace)
	n.serves(leader, term)
	leader.Start()
	n.heal(began)
}

// transferCutOff partitions the leader from the target at a random step of a leadership transfer. Whatever the
// outcome, the cluster must keep serving.
func (n *nemesis) transferCutOff() {
	const far = 20 * time.Millisecond
	leader, target, term, began := n.leader(), n.follower(), n.c.Term(), time.Now()
	defer n.fault("transfer cut off to "+target.ID, leader, false)()
	n.latency(leader.Host, target.Host, far)
	done := make(chan error, 1)
	go func() { done <- leader.Change("/v1/leader/transfer", adminapi.Change{Node: target.ID}) }()
	n.sleepBetween(2*far, 12*far)
	n.c.Net.Partition([]string{leader.Host}, []string{target.Host})
	n.t.Log("the transfer ended with ", <-done)
	time.Sleep(2 * heartbeatTimeout) // a leader that has lost its quorum steps down
	n.serves(nil, term)
	conn := n.leader().Dial()
	conn.Lock(fmt.Sprint("after", newOwner()), 1)
	conn.Close()
	n.latency(leader.Host, target.Host, memnet.DefaultLatency)
	n.heal(began)
}

// wideArea simulates lossy intercontinental links. With timeouts to match, 1 % loss causes no election.
func (n *nemesis) wideArea() {
	n.betweenPeers(func(from, to string) { n.c.Net.SetLatency(from, to, 75*time.Millisecond) })
	for _, percent := range []int{1, 10, 30} {
		over, term, began := n.fault(fmt.Sprintf("75 ms and %d %% loss", percent), nil, true), n.c.Term(), time.Now()
		n.betweenPeers(func(from, to string) { n.c.Net.SetLoss(from, to, float64(percent)/100) })
		n.sleepBetween(2*time.Second, 4*time.Second)
		if now := n.c.Term(); percent == 1 && now != term {
			n.t.Errorf("%d elections with 1 %% loss", now-term)
		}
		n.heal(began)
		over()
	}
}
