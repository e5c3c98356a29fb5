package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Leadership transfer follows the Raft thesis, 3.10: pause appends, wait until the target has the whole log,
// send it TimeoutNow. Raft's own LeadershipTransfer is not used. It can block forever on a replication
// goroutine that has exited, which leaves the node unable to lead until it restarts (hashicorp/raft#696).
// TimeoutNow only starts an election, so safety does not depend on anything decided here.

// leaderTransport is what transfers needs of a transport.Transport.
type leaderTransport interface {
	MatchIndex(id raft.ServerID, term uint64) uint64
	Abstain(time.Duration)
	StepDown(term uint64)
}

// transfers moves the leadership away from this node, one transfer at a time.
type transfers struct {
	*successors
	cfg         *Config
	log         *slog.Logger
	peers       leaderTransport
	appends     *appendGate
	links       func() []link
	latestFsync func() (took, idle time.Duration)
	timeoutNow  func(raft.Server) error
	spawn       func(func()) bool
	noticeLoss  func() // returns when the front end knows of a lost leadership

	running chan struct{} // held during a transfer
	resign  chan string   // reasons to give up leadership
}

// stepDown ends this node's leadership of a term, whatever its links and its disk do. Every rule that replaces a leader
// ends here.
//
// If the link to the preferred successor works, one transfer is attempted, which spares the clients a heartbeat
// timeout. The result reports whether that was enough. drain is as for attempt.
func (t *transfers) stepDown(ctx context.Context, term uint64, to raft.Server, drain time.Duration) (transferred bool) {
	stuck := drain == 0
	if stuck {
		t.abstain()
	}
	err := t.attemptIfPossible(ctx, to, term, drain)
	if t.raft.deposed(term) {
		return true
	}
	t.log.Warn("stepping down without a transfer; the voters will elect a leader", "reason", err)
	others := slices.DeleteFunc(t.links(), func(l link) bool { return !t.reachable(l.ID) })
	if stuck || len(others) > t.raft.voters()/2 { // otherwise this node may be the only one that can win
		t.abstain()
	}
	t.peers.StepDown(term)
	return false
}

// abstain keeps this node from winning with its longer log, for as long as the others may need after a split vote.
func (t *transfers) abstain() { t.peers.Abstain(max(2*t.cfg.PeerTimeout, 6*t.cfg.ElectionTimeout)) }

// attemptIfPossible is attempt, unless the link is broken or another transfer lasts longer than drain.
func (t *transfers) attemptIfPossible(ctx context.Context, to raft.Server, term uint64, drain time.Duration) error {
	if l := t.linkTo(to.ID); !l.works() {
		return errors.New("no successor answers pings")
	}
	if !poll(ctx, drain, t.tryBegin) {
		return errors.New("another transfer has not finished")
	}
	defer func() { <-t.running }()
	return t.attempt(ctx, to, term, drain)
}

func (t *transfers) tryBegin() bool {
	select {
	case t.running <- struct{}{}:
		return true
	default:
		return false
	}
}

// linkTo returns a link that does not work if the server is not a voter.
func (t *transfers) linkTo(id raft.ServerID) link {
	for _, l := range t.links() {
		if l.ID == id {
			return l
		}
	}
	return link{}
}

// toNode is TransferLeadership to one node; "" = the first of targets. Unlike stepDown, it keeps the leadership if no
// target takes over.
func (t *transfers) toNode(ctx context.Context, to string) error {
	term := t.raft.term()
	if t.raft.deposed(term) {
		return nil
	}
	select {
	case t.running <- struct{}{}:
		defer func() { <-t.running }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if t.raft.deposed(term) { // by the transfer that this one has waited for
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
		t.log.Info("transferring leadership", "to", string(target.ID))
		last = t.attempt(ctx, target, term, t.drainTime())
		if t.raft.deposed(term) {
			t.awaitSuccessor(ctx)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return fmt.Errorf("no voter took over: %w", last)
}

// drainTime allows for an election timeout, and for the fsyncs of a batch in progress and of the next.
func (t *transfers) drainTime() time.Duration {
	own, _ := t.latestFsync()
	fsyncs := []time.Duration{0, own}
	for _, l := range t.links() { // any of them may be needed to commit
		fsyncs = append(fsyncs, l.state.Fsync)
	}
	fsyncs = slices.DeleteFunc(fsyncs, func(d time.Duration) bool { return d > quorum.MaxFsync })
	return t.cfg.ElectionTimeout + 3*slices.Max(fsyncs)
}

// attempt makes one transfer. drain limits each of the two waits for the target's log. 0 skips them, for a leader whose
// last entries may never be committed.
func (t *transfers) attempt(ctx context.Context, target raft.Server, term uint64, drain time.Duration) error {
	await := func(done func() bool) bool {
		ended := drain == 0 || poll(ctx, drain, func() bool { return t.raft.deposed(term) || done() })
		return ended && !t.raft.deposed(term)
	}
	has := func(index uint64) bool { return t.peers.MatchIndex(target.ID, term) >= index }
	// Appends continue during the first wait, so a target with a stalled disk interrupts no client.
	last := t.raft.lastIndex()
	if !await(func() bool { return has(last) }) {
		return fmt.Errorf("%w: %s did not catch up within %v", ErrRefused, target.ID, drain)
	}
	t.appends.setPaused(true)
	defer t.appends.setPaused(false)
	if !await(func() bool { return t.appends.idle() && has(t.raft.lastIndex()) }) {
		return fmt.Errorf("the last entries were not committed on %s within %v", target.ID, drain)
	}
	return t.startElection(ctx, target, term)
}

// startElection sends TimeoutNow, and waits until the target's new term deposes this node. Appends must be paused:
// the target first saves its term and vote, and would lose with a log that has fallen behind meanwhile.
func (t *transfers) startElection(ctx context.Context, target raft.Server, term uint64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	fsync := min(t.linkTo(target.ID).state.Fsync, quorum.MaxFsync)
	unanswered := time.AfterFunc(3*t.cfg.ElectionTimeout+2*fsync, func() { cancel(errNoElection) })
	t.spawn(func() {
		defer unanswered.Stop()
		if err := t.timeoutNow(target); err != nil {
			cancel(fmt.Errorf("send TimeoutNow to %s: %w", target.ID, err))
		}
	})
	poll(ctx, t.cfg.PeerTimeout+t.cfg.ElectionTimeout, func() bool { return t.raft.deposed(term) })
	t.noticeLoss() // before appends resume
	return cmp.Or(context.Cause(ctx), errNoElection)
}

var errNoElection = errors.New("the target did not start an election in time")

// resignLoop serves Resign. It calls newTerm if no other node can be elected, because stepping down would then only keep
// lagging followers from getting the committed entries.
func (t *transfers) resignLoop(ctx context.Context, newTerm func()) {
	for {
		var reason string
		select {
		case <-ctx.Done():
			return
		case reason = <-t.resign:
		}
		term := t.raft.term()
		if t.raft.deposed(term) {
			continue
		}
		t.log.Warn("giving up leadership", "reason", reason)
		if !t.anyElectable(ctx) {
			newTerm()
			continue
		}
		targets, _ := t.targets(ctx)
		best := cmp.Or(targets...)
		if t.stepDown(ctx, term, best, t.drainTime()) {
			t.awaitSuccessor(ctx)
		}
	}
}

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
