package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// faultyNode is a testNode that several goroutines stop, start, stall and inspect.
type faultyNode struct {
	*testNode // guarded by lifecycle, except cfg

	lifecycle  sync.Mutex   // held from a stop to the next start
	inspection sync.RWMutex // read-locked while the process's stores are read
	process    atomic.Pointer[nodeProcess]
	server     atomic.Value // raft.ServerID of the current data directory
	stallUntil atomic.Pointer[time.Time]
}

// nodeProcess is a node from one start to the next stop.
type nodeProcess struct {
	*Node
	front *tracker
}

func (r *raftFaultRun) startNode(fn *faultyNode) {
	var node *Node
	started := make(chan struct{})
	term := func() uint64 {
		if <-started; node == nil {
			return 0
		}
		return node.replica.Raft().CurrentTerm()
	}
	fn.opt.trans = func(p *transport.Transport) raft.Transport {
		p.Sending = r.check.sentEntries
		return &faultyTransport{Transport: p, network: r.network, check: r.check, self: fn.cfg.NodeID, term: term}
	}
	fn.opt.hook = func(op storage.Op, _ uint64, after bool) error { r.stallDisk(fn, op, after); return nil }
	err := fn.tryStart()
	node = fn.n
	close(started)
	if err != nil {
		r.violated("%s does not start: %v", fn.cfg.NodeID, err)
		return
	}
	fn.server.Store(node.id.Self.ID())
	fn.process.Store(&nodeProcess{node, fn.f})
	r.network.signal(fn.cfg.NodeID, onRestart)
}

func (r *raftFaultRun) stopNode(fn *faultyNode, graceful bool) {
	fn.inspection.Lock()
	p := fn.process.Swap(nil)
	fn.inspection.Unlock()
	if p == nil {
		return
	}
	if graceful {
		fn.shutdown()
	} else {
		fn.kill()
	}
	r.checkNotFailed(p)
}

func (r *raftFaultRun) checkNotFailed(p *nodeProcess) {
	select {
	case err := <-p.Failed():
		r.violated("%s fail-stopped: %v", p.cfg.NodeID, err)
	default:
	}
}

// stallDisk blocks a write while the node's disk is stalled.
func (r *raftFaultRun) stallDisk(fn *faultyNode, op storage.Op, after bool) {
	until := fn.stallUntil.Load()
	if until == nil || time.Now().After(*until) || op.IsRead() {
		return
	}
	if !after {
		r.covered.add("stalled writes")
	}
	r.network.signal(fn.cfg.NodeID, onDiskStall)
	sleep.For(r.faults, time.Until(*until))
}

// inspectNode calls f if the node runs. A failed store ends its caller's goroutine, so f gets its own.
func (r *raftFaultRun) inspectNode(fn *faultyNode, f func(*Node)) {
	fn.inspection.RLock()
	defer fn.inspection.RUnlock()
	if p := fn.process.Load(); p != nil {
		var wg sync.WaitGroup
		wg.Go(func() { f(p.Node) })
		wg.Wait()
		r.checkNotFailed(p)
	}
}

// leaders returns the nodes that serve. All but one of them are deposed and do not know it yet.
func (r *raftFaultRun) leaders() (found []*nodeProcess) {
	for _, fn := range r.nodes {
		if p := fn.process.Load(); p != nil {
			if _, leads := p.front.current(); leads {
				found = append(found, p)
			}
		}
	}
	return found
}

// leader returns the serving node with the highest term, or nil.
func (r *raftFaultRun) leader() (newest *nodeProcess) {
	for _, p := range r.leaders() {
		if newest == nil || p.replica.Raft().CurrentTerm() > newest.replica.Raft().CurrentTerm() {
			newest = p
		}
	}
	return newest
}

// execute runs one step of the schedule, and returns when its fault is over.
func (r *raftFaultRun) execute(s faultStep) {
	lead := r.leader()
	if s.node == currentLeader {
		s.node = slices.IndexFunc(r.nodes, func(fn *faultyNode) bool { return lead != nil && fn.cfg.NodeID == lead.cfg.NodeID })
		if s.node < 0 {
			return
		}
	}
	fn := r.nodes[s.node]
	r.log.Info("fault", "step", s.String())
	switch s.kind {
	case stepRPCs, stepPartition:
		r.network.impose(r.linkFault(s), s.lasts)
	case stepStall:
		until := time.Now().Add(s.lasts)
		fn.stallUntil.Store(&until)
	case stepKill, stepShutdown:
		r.restart(fn, s)
	case stepTransfer:
		if lead != nil && lead.cfg.NodeID != fn.cfg.NodeID && lead.HandOver(r.faults, fn.cfg.NodeID) == nil {
			r.covered.add(string(s.kind))
		}
	case stepMembership, stepWipe:
		if lead == nil || !r.operator.TryLock() {
			return
		}
		defer r.operator.Unlock()
		if s.kind == stepMembership {
			r.changeMembership(lead, s.node)
		} else if r.survivesWipe(lead) {
			r.restart(fn, s)
		}
	}
}

func (r *raftFaultRun) linkFault(s faultStep) *linkFault {
	side := map[string]bool{r.nodes[s.node].cfg.NodeID: true}
	for _, other := range s.others {
		side[r.nodes[other].cfg.NodeID] = true
	}
	crosses := func(from, to string) bool {
		return side[from] != side[to] && (s.direction == bothWays || side[to] == (s.direction == toNode))
	}
	if s.kind == stepPartition {
		r.covered.add(string(s.kind))
		return &linkFault{action: actDropRequest, chance: 1, matches: func(from, to string, _ rpcKind) bool { return crosses(from, to) }}
	}
	return &linkFault{action: s.action, chance: s.chance, matches: func(from, to string, kind rpcKind) bool {
		// TimeoutNow is so rare that its faults apply to every link.
		return (crosses(from, to) || kind == rpcTimeoutNow) && slices.Contains(s.rpcs, kind)
	}}
}

func (r *raftFaultRun) restart(fn *faultyNode, s faultStep) {
	if !fn.lifecycle.TryLock() {
		return
	}
	defer fn.lifecycle.Unlock()
	r.stopNode(fn, s.kind == stepShutdown)
	if s.kind == stepWipe {
		fn.wipe()
	}
	sleep.For(r.faults, s.lasts)
	r.startNode(fn)
	r.covered.add(string(s.kind))
}

// minVoters is the fewest voters with which a cluster survives the loss of a data directory.
const minVoters = 3

// members describes a leader's configuration: each node's suffrage, the number of voters, and
// whether it still has a server whose data directory was wiped.
func (r *raftFaultRun) members(lead *nodeProcess) (suffrage map[*faultyNode]raft.ServerSuffrage, voters int, wiped bool) {
	suffrage = map[*faultyNode]raft.ServerSuffrage{}
	for _, s := range lead.replica.Raft().GetConfiguration().Configuration().Servers {
		i := slices.IndexFunc(r.nodes, func(fn *faultyNode) bool { return fn.server.Load() == s.ID })
		if i < 0 {
			wiped = true
			continue
		}
		if suffrage[r.nodes[i]] = s.Suffrage; s.Suffrage == raft.Voter {
			voters++
		}
	}
	return suffrage, voters, wiped
}

// survivesWipe reports whether the committed configuration keeps its quorum without any one node.
func (r *raftFaultRun) survivesWipe(lead *nodeProcess) bool {
	term := lead.replica.Raft().CurrentTerm()
	_, voters, wiped := r.members(lead)
	// An entry that commits in the same term commits the configuration before it.
	return voters >= minVoters && !wiped && r.clients.propose(r.faults, lead) && lead.replica.Raft().CurrentTerm() == term
}

// changeMembership adds, promotes or removes the node; if it is a voter that the cluster cannot
// spare, the next node instead. A refusal is not an error: faults are in progress.
func (r *raftFaultRun) changeMembership(lead *nodeProcess, node int) {
	ctx, cancel := context.WithTimeout(r.faults, time.Second)
	defer cancel()
	suffrage, voters, _ := r.members(lead)
	for _, fn := range slices.Concat(r.nodes[node:], r.nodes[:node]) {
		id := fn.cfg.NodeID
		switch s, member := suffrage[fn]; {
		case !member:
			_ = lead.AddMember(ctx, id, fn.cfg.PeerAddr)
		case s != raft.Voter:
			if lead.PromoteMember(ctx, id) != nil && rand.N(4) == 0 {
				_ = lead.RemoveMember(ctx, id)
			}
		case voters <= max(minVoters, r.plan.size-1):
			continue
		case id == lead.cfg.NodeID && !r.plan.has(stepTransfer):
			continue // removing the leader would be a leadership transfer
		default:
			_ = lead.RemoveMember(ctx, id)
		}
		return
	}
}
