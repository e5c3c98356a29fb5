package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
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
// that way because it takes the failure through peerTransport's own error handling.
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

func newFaultyNetwork(faults context.Context, plan *faultPlan, covered *faultCoverage) *faultyNetwork {
	return &faultyNetwork{plan: plan, faults: faults, covered: covered, rng: rand.New(rand.NewPCG(plan.seed, 100)), ports: map[string]*faultyPort{}}
}

// port requires n.mu.
func (n *faultyNetwork) port(node string) *faultyPort {
	if n.ports[node] == nil {
		n.ports[node] = &faultyPort{next: map[netEvent]chan struct{}{}, held: map[rpcKind]int{}}
	}
	return n.ports[node]
}

// sleepCtx waits for d or until ctx ends, and reports whether ctx is still live.
func sleepCtx(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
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
	sleepCtx(n.faults, d)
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

// hold calls deliver after a random event at the receiver, after longestHold, or when the network
// heals, whichever is first. If too many RPCs are held already, this one is lost.
func (n *faultyNetwork) hold(to string, kind rpcKind, deliver func() error) {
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
		err := deliver()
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

// faultyTransport is between one node's raft and its peerTransport. It shows the checker what
// raft sends, and applies the network's faults.
type faultyTransport struct {
	*peerTransport
	network *faultyNetwork
	check   *raftChecker
	self    string
	term    func() uint64 // this node's current term
}

// faultyRPC is one call.
type faultyRPC struct {
	kind   rpcKind
	id     raft.ServerID
	target raft.ServerAddress
	send   func(raft.ServerAddress) error // through peerTransport, into the caller's response
	replay func() error                   // a copy, straight onto the wire; nil if it must not be sent
}

func nodeIDOf(id raft.ServerID) string {
	name, _ := parseServerID(id) // raft has only IDs that a node made
	return name.node
}

func (t *faultyTransport) call(rpc faultyRPC) error {
	n, to := t.network, nodeIDOf(rpc.id)
	action := n.decide(t.self, to, rpc.kind)
	if action != actDeliver {
		n.covered.add("rpc: " + string(action))
	}
	if (action == actHold || action == actDuplicate) && rpc.replay != nil {
		n.hold(to, rpc.kind, rpc.replay)
	}
	switch action {
	case actDropRequest, actHold:
		return rpc.send(unreachableAddr)
	case actDropResponse:
		return errors.Join(rpc.send(rpc.target), errResponseDropped)
	case actDelay:
		sleepCtx(n.faults, n.upTo(longestDelay))
		defer sleepCtx(n.faults, n.upTo(longestDelay))
	}
	if rpc.kind == rpcVote {
		n.signal(to, onVoteRequest)
	}
	return rpc.send(rpc.target)
}

func (t *faultyTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	rpc := faultyRPC{kind: rpcAppend, id: id, target: target}
	rpc.send = func(addr raft.ServerAddress) error {
		err := t.peerTransport.AppendEntries(id, addr, req, resp)
		if err == nil {
			t.network.reached(nodeIDOf(id), req.Term)
		}
		return err
	}
	if isHeartbeat(req) {
		rpc.kind = rpcHeartbeat
	}
	// A deposed leader may have read its successor's entries into the request. peerTransport does
	// not send such a request, so the network cannot have a copy of it.
	if rpc.kind == rpcHeartbeat || t.term() == req.Term {
		t.check.sentEntries(req)
		saved := *req // raft reuses the request
		saved.Entries = slices.Clone(req.Entries)
		rpc.replay = func() error {
			return t.NetworkTransport.AppendEntries(id, target, &saved, new(raft.AppendEntriesResponse))
		}
	}
	return t.call(rpc)
}

func (t *faultyTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	body, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	t.check.sentSnapshot(req)
	saved, to := *req, nodeIDOf(id)
	type installer func(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error
	install := func(via installer, addr raft.ServerAddress, resp *raft.InstallSnapshotResponse) error {
		req := saved
		err := via(id, addr, &req, resp, io.MultiReader(bytes.NewReader(body[:len(body)/2]), snapshotGap{t, to}, bytes.NewReader(body[len(body)/2:])))
		if err == nil && resp.Success {
			t.check.acceptedSnapshot(id, saved.LastLogIndex)
			t.network.covered.add(coverSnapshots)
			t.network.signal(to, onSnapshotInstalled)
		}
		return err
	}
	return t.call(faultyRPC{
		kind: rpcSnapshot, id: id, target: target,
		send: func(addr raft.ServerAddress) error { return install(t.peerTransport.InstallSnapshot, addr, resp) },
		replay: func() error {
			return install(t.NetworkTransport.InstallSnapshot, target, new(raft.InstallSnapshotResponse))
		},
	})
}

// snapshotGap is an empty reader in the middle of a snapshot. It pauses the transfer while the
// receiver's main loop waits for the rest, and breaks it off if the link has failed meanwhile.
type snapshotGap struct {
	t  *faultyTransport
	to string
}

func (g snapshotGap) Read([]byte) (int, error) {
	n := g.t.network
	pause := n.upTo(n.plan.snapshotPause)
	sleepCtx(n.faults, pause/2)
	n.signal(g.to, onSnapshotArriving)
	sleepCtx(n.faults, pause/2)
	if n.decide(g.t.self, g.to, rpcSnapshot) == actDropRequest {
		n.covered.add("snapshots broken off")
		return 0, io.ErrUnexpectedEOF
	}
	return 0, io.EOF
}

func (t *faultyTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	saved := *req
	note := func(resp *raft.RequestVoteResponse, err error) error {
		if err == nil && resp.Granted {
			t.check.voted(id, saved.Term, raft.ServerID(saved.ID))
		}
		return err
	}
	return t.call(faultyRPC{
		kind: rpcVote, id: id, target: target,
		send: func(addr raft.ServerAddress) error {
			return note(resp, t.peerTransport.RequestVote(id, addr, req, resp))
		},
		replay: func() error {
			resp := new(raft.RequestVoteResponse)
			return note(resp, t.NetworkTransport.RequestVote(id, target, &saved, resp))
		},
	})
}

func (t *faultyTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	saved := *req
	return t.call(faultyRPC{
		kind: rpcPreVote, id: id, target: target,
		send: func(addr raft.ServerAddress) error { return t.peerTransport.RequestPreVote(id, addr, req, resp) },
		replay: func() error {
			return t.NetworkTransport.RequestPreVote(id, target, &saved, new(raft.RequestPreVoteResponse))
		},
	})
}

func (t *faultyTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	saved := *req
	return t.call(faultyRPC{
		kind: rpcTimeoutNow, id: id, target: target,
		send:   func(addr raft.ServerAddress) error { return t.peerTransport.TimeoutNow(id, addr, req, resp) },
		replay: func() error { return t.NetworkTransport.TimeoutNow(id, target, &saved, new(raft.TimeoutNowResponse)) },
	})
}
