package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/tokenfloor"
)

// takeoverRetry is the delay before a leader proposes a failed Takeover again.
const takeoverRetry = 100 * time.Millisecond

// takeoverTries is the number of attempts before the leader resigns.
const takeoverTries = 5

// termReplica is what leadership needs of a [replica.Replica].
type termReplica interface {
	State() raft.RaftState
	Term() uint64
	HasFailed() bool
	Propose(entry []byte, done func(fsm.Result, error))
	AbortProposals()
}

// termHost is the node as leadership drives it.
type termHost interface {
	// elected is called once for each of raft's terms that the node wins.
	elected(term uint64)
	// probeBeforeTakeover looks for a competing cluster. It returns a channel that closes when the elected node may
	// take over, or nil if it may now.
	probeBeforeTakeover() <-chan struct{}
	// beginServing is called before Lead, and stopServing before Follow. ctx ends with the term.
	beginServing(ctx context.Context)
	stopServing()
	// watchTokens warns in the background while the token counter is far ahead of the clock, until ctx ends.
	watchTokens(ctx context.Context)
	Resign(reason string)
}

// leadership turns raft's leadership notifications into calls of Lead and Follow. The time between the two is a term
// of the front end; one of raft's terms can hold several. Other goroutines use only ctx and the channels at the end,
// and run owns the rest.
type leadership struct {
	ctx      context.Context // ends when the node stops
	cfg      *Config
	log      *slog.Logger
	replica  termReplica
	host     termHost
	frontEnd FrontEnd

	generation  uint64             // rises with every gain, loss, restore and failure, which outdate earlier Takeovers
	electedTerm uint64             // raft's term at the last call of elected
	failedTries int                // failed Takeovers of this generation
	retry       <-chan time.Time   // fires when the next attempt is due; nil if none is
	mayTakeOver <-chan struct{}    // closes when the first attempt may be made; nil if none waits for that
	restore     *restoreRequest    // the backup that this generation's Takeover restores; nil if none
	leading     bool               // between Lead and Follow
	cancel      context.CancelFunc // ends the loops of the term; nil if none

	results    chan takeoverResult
	pings      chan chan struct{} // from Node.Liveness
	lossChecks chan chan struct{} // see noticeLoss
	newTerm    chan struct{}      // requests a new term on the same leader; see Resign
	restores   chan *restoreRequest
}

// takeoverResult is the outcome of one Takeover.
type takeoverResult struct {
	generation uint64 // in which it was proposed
	res        fsm.Result
	err        error
}

func newLeadership(ctx context.Context, cfg *Config, log *slog.Logger, rp termReplica, host termHost) *leadership {
	return &leadership{
		ctx: ctx, cfg: cfg, log: log, replica: rp, host: host,
		results: make(chan takeoverResult, 4), pings: make(chan chan struct{}),
		lossChecks: make(chan chan struct{}), newTerm: make(chan struct{}, 1),
		restores: make(chan *restoreRequest),
	}
}

// requestNewTerm makes a leader commit another Takeover. It does not block.
func (l *leadership) requestNewTerm() {
	select {
	case l.newTerm <- struct{}{}:
	default: // a request is already queued
	}
}

// noticeLoss ends the term at once if raft no longer leads. Raft reports that only after it has saved its vote
// for the successor, which on a slow disk would keep clients here for several more fsyncs.
func (l *leadership) noticeLoss() {
	done := make(chan struct{})
	select {
	case l.lossChecks <- done:
		<-done
	case <-l.ctx.Done():
	}
}

// run is the only reader of raft's notifications (raft blocks while they are unread) and the only caller
// of the FrontEnd. It returns when the node stops.
func (l *leadership) run(f FrontEnd, notify <-chan bool, stepDowns, failing <-chan struct{}) {
	l.frontEnd = f
	defer l.endTerm("shutting down")

	for {
		select {
		case <-l.ctx.Done():
			return
		case <-failing:
			failing = nil // it is closed, and would be selected forever
			l.retry = nil
			l.mayTakeOver = nil
			l.generation++
			l.endTerm("this node has failed")
		case gained := <-notify:
			l.handleNotify(gained)
		case <-stepDowns:
			// This node has stepped down. Raft reports that, and fails the proposals in flight, only when its main
			// loop no longer waits for the disk.
			if l.replica.State() != raft.Leader {
				l.handleNotify(false)
				l.replica.AbortProposals()
			}
		case result := <-l.results:
			l.handleTakeoverResult(result)
		case <-l.retry:
			l.takeover()
		case <-l.mayTakeOver:
			l.mayTakeOver = nil
			l.takeover()
		case <-l.newTerm:
			if l.leading && !l.replica.HasFailed() {
				l.handleNotify(true)
			}
		case req := <-l.restores:
			l.beginRestore(req)
		case done := <-l.lossChecks:
			if l.leading && l.replica.State() != raft.Leader {
				l.handleNotify(false)
			}
			close(done)
		case pong := <-l.pings:
			close(pong)
		}
	}
}

// handleNotify handles one notification. Leadership that was lost and regained may arrive as two gains, so
// every gain starts a new term with its own Takeover.
func (l *leadership) handleNotify(gained bool) {
	wasServing := l.leading

	// Cancel any retry. Appended after a later generation's Takeover, it would end the epoch that serves clients.
	l.generation++
	l.failedTries = 0
	l.retry = nil
	l.mayTakeOver = nil
	l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: leadership changed meanwhile", fsm.ErrUnknown))
	l.endTerm("another node may lead")
	if !gained || l.replica.HasFailed() {
		return
	}

	l.log.Info("elected, taking over", "raft_term", l.replica.Term())
	if term := l.replica.Term(); term != l.electedTerm {
		l.electedTerm = term
		l.host.elected(term)
	}

	// A cluster that is serving never gives way to another, so only a node that was not serving looks for one.
	// See "Other clusters" in doc.go.
	if !wasServing {
		l.mayTakeOver = l.host.probeBeforeTakeover()
	}
	if l.mayTakeOver == nil {
		l.takeover()
	}
}

// endTerm ends the current term, if there is one.
func (l *leadership) endTerm(why string) {
	l.host.stopServing()
	if l.cancel != nil {
		l.cancel()
		l.cancel = nil
	}
	if l.leading {
		l.leading = false
		l.log.Info("no longer leading", "reason", why)
		l.frontEnd.Follow()
	}
}

// takeover proposes this node's Takeover; the result arrives on l.results. It is called from run, so a
// Takeover of an earlier term cannot be appended after this one and end its epoch.
func (l *leadership) takeover() {
	generation := l.generation
	takeover := l.newTakeover(wallClock())
	l.retry = nil
	l.restore.applyTo(takeover)

	done := func(res fsm.Result, err error) { l.deliver(takeoverResult{generation: generation, res: res, err: err}) }
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: takeover}}})
	if err != nil {
		go done(fsm.Result{}, err) // done may block until run, which is this goroutine, receives the result
		return
	}
	l.replica.Propose(entry, done)
}

// deliver passes the result of a Takeover to run.
func (l *leadership) deliver(result takeoverResult) {
	select {
	case l.results <- result:
	case <-l.ctx.Done():
	}
}

// handleTakeoverResult starts leading if the Takeover was applied and leadership has not changed since.
func (l *leadership) handleTakeoverResult(result takeoverResult) {
	if result.generation != l.generation || l.leading || l.replica.HasFailed() {
		return // superseded by a later gain or loss
	}
	if l.replica.State() != raft.Leader {
		return // the notification of the loss is in flight
	}

	err := result.err
	if err == nil && !appliedAsTakeover(result.res) {
		err = fmt.Errorf("not applied as a takeover (stale: %v)", result.res.Stale)
	}
	if err != nil {
		l.failedTries++
		if errors.Is(err, fsm.ErrNotExecuted) && l.failedTries < takeoverTries {
			l.retry = time.After(takeoverRetry)
			return
		}

		// The attempts are used up, or the Takeover may be in the log and this node does not know its epoch.
		l.log.Warn("elected but the takeover failed", "error", err)
		l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, err))
		l.failedTries = 0
		l.host.Resign("the takeover failed")
		l.retry = time.After(l.cfg.ElectionTimeout + takeoverRetry) // in case no other node can be elected
		return
	}

	l.leading = true
	ctx, cancel := context.WithCancel(l.ctx)
	l.cancel = cancel
	l.log.Info("leading", "epoch", result.res.Index, "clock", result.res.Clock)
	l.host.beginServing(ctx)
	l.host.watchTokens(ctx)
	l.frontEnd.Lead(result.res.Index, result.res.Clock)

	l.announceTakeover(result.res)
	l.finishRestore(result.res.Outcomes[0], nil)
}

// appliedAsTakeover reports whether the entry with this result has begun an epoch.
func appliedAsTakeover(res fsm.Result) bool {
	if res.Stale || len(res.Outcomes) != 1 {
		return false
	}
	code := res.Outcomes[0].Code
	return code == fsm.TookOver || code == fsm.Restored
}

// announceTakeover appends a no-op tick. It carries the Takeover's commit to the followers immediately
// instead of with raft's next idle AppendEntries, so that they know where to redirect clients.
func (l *leadership) announceTakeover(took fsm.Result) {
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: took.Index, Stamp: took.Clock, Ops: []fsm.Op{{Kind: fsm.KindTick}}})
	if err == nil {
		l.replica.Propose(entry, func(fsm.Result, error) {})
	}
}

// newTakeover returns this node's Takeover. Each proposes a random cluster ID, and the table adopts only the first.
func (l *leadership) newTakeover(now time.Time) *fsm.Takeover {
	return &fsm.Takeover{
		NodeID: l.cfg.NodeID, ClientAddr: l.cfg.AdvertiseClientAddr, AdminAddr: l.cfg.AdvertiseAdminAddr,
		TokenFloor: tokenfloor.At(now), ClusterID: serverid.NewClusterID(),
	}
}

// beginRestore starts a new term whose Takeover installs the grants staged for req.
func (l *leadership) beginRestore(req *restoreRequest) {
	if !l.leading || l.replica.HasFailed() {
		req.done <- restoreResult{err: ErrNotLeader}
		return
	}

	l.generation++
	l.failedTries = 0
	l.endTerm("a backup is being restored")
	l.restore = req
	l.takeover()
}

// finishRestore reports the outcome to the pending restore, if there is one.
func (l *leadership) finishRestore(out fsm.Outcome, err error) {
	if l.restore != nil {
		l.restore.done <- restoreResult{out, err}
		l.restore = nil
	}
}
