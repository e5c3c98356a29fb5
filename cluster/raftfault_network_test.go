package cluster

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

type rpcKind string

const (
	rpcAppend     rpcKind = "AppendEntries"
	rpcHeartbeat  rpcKind = "heartbeat"
	rpcSnapshot   rpcKind = "InstallSnapshot"
	rpcVote       rpcKind = "RequestVote"
	rpcPreVote    rpcKind = "RequestPreVote"
	rpcTimeoutNow rpcKind = "TimeoutNow"
)

var rpcKinds = []rpcKind{rpcAppend, rpcHeartbeat, rpcSnapshot, rpcVote, rpcPreVote, rpcTimeoutNow}

// rpcAction is what the network does to an RPC. It never alters one and never invents one.
type rpcAction string

const (
	actDeliver      rpcAction = ""
	actDropRequest  rpcAction = "drop request"
	actDropResponse rpcAction = "drop response"
	actDelay        rpcAction = "delay"     // the request and the response, while the sender waits
	actHold         rpcAction = "hold"      // the sender sees a failure, and the request arrives later
	actDuplicate    rpcAction = "duplicate" // the request arrives now, and again later
)

var rpcActions = []rpcAction{actDropRequest, actDropResponse, actDelay, actHold, actDuplicate}

// netEvent is something that happens to a node, and releases RPCs that were held on their way to it.
type netEvent string

const (
	onTimer             netEvent = "timer"
	onSnapshotArriving  netEvent = "snapshot arriving"
	onSnapshotInstalled netEvent = "snapshot installed"
	onVoteRequest       netEvent = "vote request"
	onNewTerm           netEvent = "new term"
	onRestart           netEvent = "restart"
	onDiskStall         netEvent = "disk stall"
)

var netEvents = []netEvent{onTimer, onSnapshotArriving, onSnapshotInstalled, onVoteRequest, onNewTerm, onRestart, onDiskStall}

const (
	longestHold  = 5 * time.Second
	longestDelay = 100 * time.Millisecond
	maxHeld      = 24 // per receiver and kind; their connections must fit into Config.MaxPeerConns
)

// unreachableAddr cannot be parsed, so an RPC sent to it fails in the dialer. Requests are dropped
// that way because it takes the failure through Transport's own error handling.
const unreachableAddr raft.ServerAddress = "dropped by the test"

var errResponseDropped = errors.New("response dropped by the test")

// linkFault applies an action to the RPCs that match.
type linkFault struct {
	matches func(from, to string, kind rpcKind) bool
	action  rpcAction
	chance  float64
}

// faultyNetwork injects faults into raft's RPCs. Probes and join requests are not affected.
type faultyNetwork struct {
	plan    *faultPlan
	faults  context.Context // ends when the network heals
	covered *faultCoverage
	log     *slog.Logger
	pending sync.WaitGroup // held RPCs

	mu    sync.Mutex
	rng   *rand.Rand
	links []*linkFault
	ports map[string]*faultyPort // by node ID
}

// faultyPort is the network's state for one receiver.
type faultyPort struct {
	next      map[netEvent]chan struct{} // closed at the next such event
	held      map[rpcKind]int
	term      uint64 // highest in which a leader has reached the node
	snapshots int    // transfers begun
}

func newFaultyNetwork(faults context.Context, plan *faultPlan, covered *faultCoverage, log *slog.Logger) *faultyNetwork {
	return &faultyNetwork{plan: plan, faults: faults, covered: covered, log: log, rng: rand.New(rand.NewPCG(plan.seed, 100)), ports: map[string]*faultyPort{}}
}

// port requires n.mu.
func (n *faultyNetwork) port(node string) *faultyPort {
	if n.ports[node] == nil {
		n.ports[node] = &faultyPort{next: map[netEvent]chan struct{}{}, held: map[rpcKind]int{}}
	}
	return n.ports[node]
}

func (n *faultyNetwork) upTo(limit time.Duration) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(n.rng.Float64() * float64(limit))
}

// impose applies a fault for the given time, and returns when it is over.
func (n *faultyNetwork) impose(f *linkFault, d time.Duration) {
	n.mu.Lock()
	n.links = append(n.links, f)
	n.mu.Unlock()
	sleep.For(n.faults, d)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links = slices.DeleteFunc(n.links, func(other *linkFault) bool { return other == f })
}

// decide returns the action of the newest fault that hits the RPC. A dropped request overrides the
// others, so that no fault opens a partition.
func (n *faultyNetwork) decide(from, to string, kind rpcKind) (action rpcAction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, f := range n.links {
		if action != actDropRequest && f.matches(from, to, kind) && n.rng.Float64() < f.chance {
			action = f.action
		}
	}
	return action
}

// signal releases the RPCs to a node that wait for the event.
func (n *faultyNetwork) signal(node string, event netEvent) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.port(node)
	if event == onSnapshotArriving {
		p.snapshots++
	}
	if ch := p.next[event]; ch != nil {
		close(ch)
		delete(p.next, event)
	}
}

// reached notes that the leader of a term has reached a node.
func (n *faultyNetwork) reached(node string, term uint64) {
	n.mu.Lock()
	p := n.port(node)
	isNew := term > p.term
	p.term = max(p.term, term)
	n.mu.Unlock()
	if isNew {
		n.signal(node, onNewTerm)
	}
}

// hold delivers a copy of the RPC after a random event at the receiver, after longestHold, or when the network
// heals, whichever is first. If too many RPCs are held already, this one is lost.
func (n *faultyNetwork) hold(from string, rpc faultyRPC) {
	to, kind := nodeIDOf(rpc.id), rpc.kind
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.port(to)
	if p.held[kind] >= maxHeld {
		return
	}
	p.held[kind]++
	event, limit := oneOf(n.rng, n.plan.releaseOn...), longestHold
	if event == onTimer {
		limit = time.Duration(n.rng.Int64N(int64(time.Second)))
	}
	if p.next[event] == nil {
		p.next[event] = make(chan struct{})
	}
	happened, term, snapshots := p.next[event], p.term, p.snapshots
	n.pending.Go(func() {
		select {
		case <-happened:
		case <-time.After(limit):
		case <-n.faults.Done():
		}
		time.Sleep(n.upTo(5 * time.Millisecond)) // shuffles the RPCs that one event releases
		err := rpc.replay()
		if kind != rpcHeartbeat && kind != rpcPreVote {
			n.log.Info("late "+string(kind), "from", from, "to", to, "request", rpc.summary, "waited_for", event, "error", err)
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		p.held[kind]--
		if err != nil {
			return
		}
		n.covered.add("late " + string(kind))
		if p.snapshots > snapshots {
			n.covered.add(coverLateSnapshot)
		}
		if p.term > term {
			n.covered.add(coverLateTerm)
		}
	})
}
