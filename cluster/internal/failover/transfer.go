package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// ErrRefused is wrapped by the error of a transfer that has no suitable target. It is cluster.ErrRefused.
var ErrRefused = errors.New("refused")

var errNoElection = errors.New("the target did not start an election in time")

// Transfers moves the leadership away from this node, one transfer at a time.
//
// A transfer follows the Raft thesis, 3.10: pause appends, wait until the target has the whole log, send it TimeoutNow.
// Raft's own LeadershipTransfer is not used. It can block forever on a replication goroutine that has exited, which
// leaves the node unable to lead until it restarts (hashicorp/raft#696).
type Transfers struct {
	env          *Env
	successors   successors
	running      chan struct{} // full during a transfer
	resignations chan string   // their reasons
}

// A transfer describes one attempt to pass the leadership of a term to a voter.
type transfer struct {
	term  uint64
	to    raft.Server
	stuck bool          // the leader's last entries may never be committed, so it does not wait for them
	drain time.Duration // limits each wait for the target's log, and the wait for another transfer
}

// NewTransfers returns the Transfers of a node, which must call [Transfers.Run].
func NewTransfers(env *Env) *Transfers {
	return &Transfers{
		env:          env,
		successors:   successors{env},
		running:      make(chan struct{}, 1),
		resignations: make(chan string, 1),
	}
}

// ToNode transfers the leadership to a node, or to the best successor if node is "". It serves operators and planned
// stops, so unlike the rules it keeps the leadership if no target takes over. It does nothing on a follower.
func (t *Transfers) ToNode(ctx context.Context, node string) error {
	term := t.env.Raft.Term()
	if t.env.Raft.Deposed(term) {
		return nil
	}
	select {
	case t.running <- struct{}{}:
		defer t.end()
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.env.Raft.Deposed(term) { // by the transfer that this one has waited for
		return nil
	}
	targets, err := t.successors.targets(ctx, node)
	if err != nil {
		return err
	}
	for _, target := range targets {
		t.env.Log.Info("transferring leadership", "to", string(target.ID))
		err = t.attempt(ctx, transfer{term: term, to: target, drain: t.drainTime()})
		if t.env.Raft.Deposed(term) {
			t.successors.awaitTakeover(ctx)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("no voter took over: %w", err)
}

// Preferred returns the voter that a transfer would try first, or the zero value if there is none.
func (t *Transfers) Preferred(ctx context.Context) raft.Server {
	ranked, _ := t.successors.rank(ctx)
	if len(ranked) == 0 {
		return raft.Server{}
	}
	return ranked[0]
}

// Resign makes a leader give up its epoch. It does not block. A call during another resignation is handled afterwards,
// because the leadership may have been lost and regained in between.
func (t *Transfers) Resign(reason string) {
	select {
	case t.resignations <- reason:
	default: // a request is already queued
	}
}

// Run serves Resign until ctx ends.
func (t *Transfers) Run(ctx context.Context) {
	for {
		select {
		case reason := <-t.resignations:
			t.resign(ctx, reason)
		case <-ctx.Done():
			return
		}
	}
}

// resign is the resign rule.
func (t *Transfers) resign(ctx context.Context, reason string) {
	term := t.env.Raft.Term()
	if t.env.Raft.Deposed(term) {
		return
	}
	t.env.Log.Warn("giving up leadership", "reason", reason)
	if !t.successors.anyElectable(ctx) {
		// Stepping down would only keep lagging followers from getting the committed entries.
		t.env.NewEpoch()
		return
	}
	to := t.Preferred(ctx)
	transferred := t.stepDown(ctx, transfer{term: term, to: to, drain: t.drainTime()})
	if transferred {
		t.successors.awaitTakeover(ctx)
	}
}

// stepDown ends this node's leadership of a term, whatever its links and its disk do. Every rule that replaces a leader
// ends here. It first attempts the transfer, which spares the clients a heartbeat timeout, and reports whether that
// was enough.
func (t *Transfers) stepDown(ctx context.Context, tr transfer) (transferred bool) {
	if tr.stuck {
		t.abstain() // the target may depose this node, and then lose for lack of the last entries
	}
	err := t.attemptIfPossible(ctx, tr)
	if t.env.Raft.Deposed(tr.term) {
		return true
	}
	t.env.Log.Warn("stepping down without a transfer; the voters will elect a leader", "reason", err)
	// If the others are too few, this node may be the only one that can win. That helps unless it is stuck.
	if tr.stuck || t.successors.areQuorum() {
		t.abstain()
	}
	t.env.Transport.StepDown(tr.term)
	return false
}

// abstain is the abstain rule. It keeps this node from winning again with its longer log, for as long as the others may
// need after a split vote.
func (t *Transfers) abstain() {
	t.env.Transport.Abstain(max(2*t.env.PeerTimeout, 6*t.env.ElectionTimeout))
}

// attemptIfPossible is attempt, unless the link to the target is broken or another transfer lasts too long.
func (t *Transfers) attemptIfPossible(ctx context.Context, tr transfer) error {
	link := t.successors.linkTo(tr.to.ID)
	if !link.Works() {
		return errors.New("no successor answers pings")
	}
	begun := sleep.Until(ctx, tr.drain, t.tryBegin)
	if !begun {
		return errors.New("another transfer has not finished")
	}
	defer t.end()
	return t.attempt(ctx, tr)
}

func (t *Transfers) tryBegin() bool {
	select {
	case t.running <- struct{}{}:
		return true
	default:
		return false
	}
}

func (t *Transfers) end() { <-t.running }

// drainTime allows for an election timeout, and for the fsyncs of a batch in progress and of the next.
func (t *Transfers) drainTime() time.Duration {
	own, _ := t.env.LatestFsync()
	fsyncs := []time.Duration{own}
	for _, link := range t.env.Peers.Links() { // any of them may be needed to commit
		fsyncs = append(fsyncs, link.State.Fsync)
	}
	var slowest time.Duration
	for _, fsync := range fsyncs {
		if fsync <= quorum.MaxFsync { // a disk that may hang is not waited for
			slowest = max(slowest, fsync)
		}
	}
	return t.env.ElectionTimeout + 3*slowest
}

// attempt makes one transfer. It has succeeded if this node is deposed afterwards. If not, the error says why.
func (t *Transfers) attempt(ctx context.Context, tr transfer) error {
	targetHas := func(index uint64) bool { return t.env.Transport.MatchIndex(tr.to.ID, tr.term) >= index }

	// Appends continue during the first wait, so a target with a stalled disk interrupts no client.
	last := t.env.Raft.LastIndex()
	caughtUp := t.awaitLog(ctx, tr, func() bool { return targetHas(last) })
	if !caughtUp {
		return fmt.Errorf("%w: %s did not catch up within %v", ErrRefused, tr.to.ID, tr.drain)
	}

	t.env.Appends.SetPaused(true)
	defer t.env.Appends.SetPaused(false)
	// An entry that is still in flight when the term ends has an unknown outcome, which closes its clients' sessions.
	drained := t.awaitLog(ctx, tr, func() bool { return t.env.Appends.Idle() && targetHas(t.env.Raft.LastIndex()) })
	if !drained {
		return fmt.Errorf("the last entries were not committed on %s within %v", tr.to.ID, tr.drain)
	}
	return t.startElection(ctx, tr)
}

// awaitLog waits until replicated holds, and reports whether the transfer may go on.
func (t *Transfers) awaitLog(ctx context.Context, tr transfer, replicated func() bool) bool {
	deposed := func() bool { return t.env.Raft.Deposed(tr.term) }
	if tr.stuck {
		return !deposed()
	}
	inTime := sleep.Until(ctx, tr.drain, func() bool { return deposed() || replicated() })
	return inTime && !deposed()
}

// startElection sends TimeoutNow, and waits until the target's new term deposes this node. Appends must be paused:
// the target first saves its term and vote, and would lose with a log that has fallen behind meanwhile.
func (t *Transfers) startElection(ctx context.Context, tr transfer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// No client is served meanwhile, so a lost TimeoutNow is not given the RPC's whole timeout. The target answers from
	// its main loop, which may first have to finish a write.
	fsync := min(t.successors.linkTo(tr.to.ID).State.Fsync, quorum.MaxFsync)
	unanswered := time.AfterFunc(3*t.env.ElectionTimeout+2*fsync, func() { cancel(errNoElection) })
	t.env.Spawn(func() {
		defer unanswered.Stop()
		err := t.env.TimeoutNow(tr.to)
		if err != nil {
			cancel(fmt.Errorf("send TimeoutNow to %s: %w", tr.to.ID, err))
		}
	})

	sleep.Until(ctx, t.env.PeerTimeout+t.env.ElectionTimeout, func() bool { return t.env.Raft.Deposed(tr.term) })
	t.env.NoticeLoss() // before appends resume, so that the front end redirects its requests and does not propose them
	return cmp.Or(context.Cause(ctx), errNoElection)
}
