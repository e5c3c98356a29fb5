package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// Leadership transfer follows the Raft thesis, 3.10: pause appends, wait until the target has the whole log,
// send it TimeoutNow. Raft's own LeadershipTransfer is not used. It can block forever on a replication
// goroutine that has exited, which leaves the node unable to lead until it restarts (hashicorp/raft#696).
// TimeoutNow only starts an election, so safety does not depend on anything decided here.

// appendGate counts the log appends in flight and rejects new ones during a leadership transfer.
type appendGate struct {
	paused   atomic.Bool
	inFlight atomic.Int64
}

// enter admits an append, which must call leave when it has been resolved.
func (g *appendGate) enter() error {
	if g.inFlight.Add(1); g.paused.Load() {
		g.leave()
		return raft.ErrLeadershipTransferInProgress
	}
	return nil
}

func (g *appendGate) leave() { g.inFlight.Add(-1) }

// transfers moves the leadership away from this node, one transfer at a time.
type transfers struct {
	n         *Node
	appends   appendGate
	running   chan struct{}                           // held during a transfer
	resign    chan string                             // reasons to give up leadership
	successor atomic.Pointer[transport.ProbeResponse] // see probeSuccessor
}

// toNode is TransferLeadership to one node; "" = the first of targets.
func (t *transfers) toNode(ctx context.Context, to string) error {
	n := t.n
	r, term := n.raft.Load(), n.term()
	if r == nil || n.hasFailed() || r.State() != raft.Leader {
		return nil
	}
	select {
	case t.running <- struct{}{}:
		defer func() { <-t.running }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.deposed(term) { // by the transfer that this one has waited for
		return nil
	}
	targets, lagging := t.targets(ctx)
	if to != "" {
		targets = slices.DeleteFunc(targets, func(s raft.Server) bool {
			name, err := serverid.ParseID(s.ID)
			return err != nil || name.Node != to
		})
	}
	switch {
	case len(targets) == 0 && to != "":
		return t.targetError(to, lagging)
	case len(targets) == 0:
		return fmt.Errorf("%w: no other voter answers and is up to date", ErrRefused)
	}
	var last error
	for _, target := range targets {
		n.log.Info("transferring leadership", "to", string(target.ID))
		if last = t.attempt(ctx, target, term); n.deposed(term) {
			t.awaitSuccessor(ctx, target)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("no voter took over: %w", last)
}

// targetError explains why node is not among the transfer targets. lagging comes from targets.
func (t *transfers) targetError(node string, lagging map[raft.ServerID]uint64) error {
	var members []string
	for _, s := range t.n.servers() {
		name, peer, err := serverPeer(s)
		if err != nil {
			continue
		}
		members = append(members, name.Node)
		if name.Node != node || s.Suffrage != raft.Voter {
			continue
		}
		if behind, ok := lagging[s.ID]; ok {
			return fmt.Errorf("%w: %s is lagging: it answers, but its log is %d entries behind; retry when it has caught up", ErrRefused, node, behind)
		}
		return fmt.Errorf("%w: %s is unreachable: it does not answer at %s", ErrRefused, node, peer.Addr)
	}
	if slices.Contains(members, node) {
		return fmt.Errorf("%w: %s is a non-voter: retry when it has caught up and been promoted", ErrRefused, node)
	}
	slices.Sort(members)
	return fmt.Errorf("%w: %s is not a member; the members are %s", ErrRefused, node, strings.Join(slices.Compact(members), ", "))
}

// attempt makes one attempt. Each wait for the target's log may take an election timeout, and the fsyncs of a batch
// in progress and of the next.
func (t *transfers) attempt(ctx context.Context, target raft.Server, term uint64) error {
	own, _ := t.n.store.LatestFsync()
	fsyncs := []time.Duration{0, own}
	for _, l := range t.n.mesh.snapshot() { // any of them may be needed to commit
		fsyncs = append(fsyncs, l.state.Fsync)
	}
	fsyncs = slices.DeleteFunc(fsyncs, func(d time.Duration) bool { return d > quorum.MaxFsync })
	return t.attemptWithin(ctx, target, term, t.n.cfg.ElectionTimeout+3*slices.Max(fsyncs))
}

// attemptWithin is attempt with another limit for each wait.
func (t *transfers) attemptWithin(ctx context.Context, target raft.Server, term uint64, limit time.Duration) error {
	r, peers := t.n.raft.Load(), t.n.transport
	step := func(ctx context.Context, done func() bool) bool {
		return poll(ctx, limit, func() bool { return t.n.deposed(term) || done() }) && !t.n.deposed(term)
	}
	// Appends continue during the first step, so a target with a stalled disk interrupts no client.
	if last := r.LastIndex(); !step(ctx, func() bool { return peers.MatchIndex(target.ID, term) >= last }) {
		return fmt.Errorf("%w: %s did not catch up within %v", ErrRefused, target.ID, limit)
	}
	t.appends.paused.Store(true)
	defer t.appends.paused.Store(false)
	if !step(ctx, func() bool {
		return t.appends.inFlight.Load() == 0 && peers.MatchIndex(target.ID, term) >= r.LastIndex()
	}) {
		return fmt.Errorf("the last entries were not committed on %s within %v", target.ID, limit)
	}
	return t.startElection(ctx, target, term)
}

// startElection sends TimeoutNow, and waits until the target's RequestVote deposes this node. Appends must be paused:
// the target first saves its term and vote, and would lose with a log that has fallen behind meanwhile.
func (t *transfers) startElection(ctx context.Context, target raft.Server, term uint64) error {
	n := t.n
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	fsync := min(n.mesh.fsyncOf(target.ID), quorum.MaxFsync)
	unanswered := time.AfterFunc(3*n.cfg.ElectionTimeout+2*fsync, func() { cancel(errNoElection) })
	n.spawn(func() {
		defer unanswered.Stop()
		self := n.id.Self
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self.ID()), Addr: []byte(self.At(n.addr))}
		if err := n.outbound.TimeoutNow(target.ID, target.Address, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{}); err != nil {
			cancel(fmt.Errorf("send TimeoutNow to %s: %w", target.ID, err))
		}
	})
	poll(ctx, n.cfg.PeerTimeout+n.cfg.ElectionTimeout, func() bool { return n.deposed(term) })
	n.lead.noticeLoss() // before appends resume
	return cmp.Or(context.Cause(ctx), errNoElection)
}

var errNoElection = errors.New("the target did not start an election in time")

// poll waits until cond holds, and reports false if limit passes or ctx ends first.
func poll(ctx context.Context, limit time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-ctx.Done():
			return cond()
		case <-tick.C:
		}
	}
	return true
}

// awaitSuccessor waits up to a second for the new leader's Takeover to be applied here.
func (t *transfers) awaitSuccessor(ctx context.Context, target raft.Server) {
	n := t.n
	done := make(chan struct{})
	defer close(done)
	n.spawn(func() { t.probeSuccessor(target, done) })
	poll(ctx, time.Second, func() bool {
		_, id := n.raft.Load().LeaderWithID()
		return id != "" && id != n.id.Self.ID() && n.table.Leader().NodeID != n.cfg.NodeID
	})
}

// successorPollInterval is the pause before each probe of a transfer's target.
const successorPollInterval = 20 * time.Millisecond

// probeSuccessor lets redirects name the target from when it serves until done is closed. A node with a slow disk
// needs several fsyncs to apply the Takeover, and by then its waiters would have lost their places.
func (t *transfers) probeSuccessor(target raft.Server, done <-chan struct{}) {
	_, peer, err := serverPeer(target)
	for err == nil {
		select {
		case <-done:
			return
		case <-time.After(successorPollInterval):
		}
		if p := t.n.probes.each(t.n.ctx, []Peer{peer})[0]; p.err == nil && p.resp.Role == string(RoleLeader) {
			t.successor.Store(&p.resp)
			<-done
			t.successor.CompareAndSwap(&p.resp, nil)
			return
		}
	}
}

// fewSessions is a number of clients whose handshakes hardly delay a new leader.
const fewSessions = 256

// targets returns the other voters that are reachable and nearly up to date, highest applied index
// first: a node that has just started may have the whole log, but cannot serve until it has applied it.
// Nodes that are slow, stopping or without a quorum of their own come last, and before them those that a fleet has yet
// to return to after a restart. It also returns how many entries each of the remaining reachable voters lags.
func (t *transfers) targets(ctx context.Context) (targets []raft.Server, lagging map[raft.ServerID]uint64) {
	last, peers := t.n.raft.Load().LastIndex(), t.n.transport
	found := t.n.probes.otherVoters(ctx, func(id raft.ServerID) bool { return !peers.Unreachable(id) })
	var most int64
	for _, v := range found {
		if v.resp.Applied+InFlight >= last { // otherwise its sessions would have to wait
			most = max(most, v.resp.Sessions)
		}
	}
	missing := func(v voter) int64 { return max(most-v.resp.Sessions, 0) / fewSessions }
	slices.SortStableFunc(found, func(a, b voter) int {
		return cmp.Or(cmp.Compare(t.drawbacks(a), t.drawbacks(b)), cmp.Compare(missing(a), missing(b)),
			cmp.Compare(b.resp.Applied, a.resp.Applied))
	})
	lagging = map[raft.ServerID]uint64{}
	for _, v := range found {
		if v.resp.LastIndex+InFlight < last {
			lagging[v.ID] = last - v.resp.LastIndex
		} else {
			targets = append(targets, v.Server)
		}
	}
	return targets, lagging
}

// drawbacks ranks a transfer's target; 0 is best.
func (t *transfers) drawbacks(v voter) (rank int) {
	if state := v.resp.State; state != nil && len(state.Links) > 0 {
		if _, ok := state.QuorumFsync(t.n.voters(), t.n.cfg.NodeID); !ok {
			rank += 2
		}
	}
	if v.resp.Slow || v.resp.Stopping {
		rank++
	}
	return rank
}

// resignLoop serves Resign.
func (t *transfers) resignLoop() {
	for {
		select {
		case <-t.n.ctx.Done():
			return
		case reason := <-t.resign:
			if r := t.n.raft.Load(); r.State() == raft.Leader {
				t.n.log.Warn("giving up leadership", "reason", reason)
				t.stepDown(r)
			}
		}
	}
}

func (t *transfers) stepDown(r *raft.Raft) {
	n := t.n
	if n.voters() > 1 {
		ctx, cancel := context.WithTimeout(n.ctx, transferLimit)
		defer cancel()
		err := n.TransferLeadership(ctx)
		if err == nil {
			return
		}
		committed := max(r.CommitIndex(), r.AppliedIndex()) // after a restart only the applied index may be known
		electable := slices.ContainsFunc(n.probes.otherVoters(n.ctx, func(raft.ServerID) bool { return true }), func(v voter) bool { return v.resp.LastIndex >= committed })
		if n.ctx.Err() != nil || r.State() != raft.Leader {
			return
		}
		if electable {
			n.log.Warn("leadership transfer failed; muting the peer port to force an election", "error", err)
			n.stream.Mute(n.cfg.LeaderLeaseTimeout + 2*n.cfg.ElectionTimeout)
			return
		}
		// No other node can be elected. Muting would keep lagging followers from getting the committed
		// entries.
	}
	select {
	case n.lead.newTerm <- struct{}{}:
	default:
	}
}
