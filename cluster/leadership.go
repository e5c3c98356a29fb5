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
)

// takeoverRetry is the delay before a leader proposes a failed Takeover again.
const takeoverRetry = 100 * time.Millisecond

// takeoverTries is the number of attempts before the leader resigns.
const takeoverTries = 5

// raftView is what leadership reads of a replica. No method blocks.
type raftView interface {
	state() raft.RaftState
	term() uint64
}

// termHost is the node as leadership drives it.
type termHost interface {
	// elected is called once for each of raft's terms that the node wins.
	elected(term uint64)
	// clearance returns a channel that closes when the elected node may take over, or nil if it may now.
	clearance() <-chan struct{}
	// beginServing is called before Lead, and stopServing before Follow. ctx ends with the term.
	beginServing(ctx context.Context)
	stopServing()
	propose(entry []byte, done func(fsm.Result, error))
	abortProposals()
	hasFailed() bool
	Resign(reason string)
}

// leadership turns raft's leadership notifications into calls of Lead and Follow. Only run accesses its
// fields.
type leadership struct {
	ctx  context.Context // ends when the node stops
	cfg  *Config
	log  *slog.Logger
	raft raftView
	host termHost
	f    FrontEnd

	term    uint64             // counts gains and losses (not raft's term); tags in-flight Takeovers
	watched uint64             // raft's term at the last call of elected
	tries   int                // failed Takeovers of this term
	retry   <-chan time.Time   // fires when the next attempt is due; nil if none is
	cleared <-chan struct{}    // closes when the first attempt may be made; nil if none waits for that
	restore *restoreRequest    // the backup that this term's Takeover restores; nil if none
	leading bool               // between Lead and Follow
	cancel  context.CancelFunc // ends the loops of the term; nil if none

	results  chan takeoverResult
	pings    chan chan struct{}
	deposed  chan chan struct{} // see noticeLoss
	newTerm  chan struct{}      // requests a new term on the same leader; see Resign
	restores chan *restoreRequest
}

// takeoverResult is the outcome of one Takeover.
type takeoverResult struct {
	term uint64
	res  fsm.Result
	err  error
}

func newLeadership(ctx context.Context, cfg *Config, log *slog.Logger, view raftView, host termHost) *leadership {
	return &leadership{
		ctx: ctx, cfg: cfg, log: log, raft: view, host: host,
		results: make(chan takeoverResult, 4), pings: make(chan chan struct{}), deposed: make(chan chan struct{}),
		newTerm: make(chan struct{}, 1), restores: make(chan *restoreRequest),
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
	case l.deposed <- done:
		<-done
	case <-l.ctx.Done():
	}
}

// run is the only reader of raft's notifications (raft blocks while they are unread) and the only caller
// of the FrontEnd. It returns when the node stops.
func (l *leadership) run(f FrontEnd, notify <-chan bool, stepDowns, failing <-chan struct{}) {
	l.f = f
	defer l.endTerm("shutting down")
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-failing:
			failing = nil
			l.retry = nil
			l.cleared = nil
			l.term++
			l.endTerm("this node has failed")
		case gained := <-notify:
			l.handleNotify(gained)
		case <-stepDowns: // raft's own notification waits for the disk
			if l.raft.state() != raft.Leader {
				l.handleNotify(false)
				l.host.abortProposals()
			}
		case done := <-l.results:
			l.handleTakeoverResult(done)
		case <-l.retry:
			l.takeover()
		case <-l.cleared:
			l.cleared = nil
			l.takeover()
		case <-l.newTerm:
			if l.leading && !l.host.hasFailed() {
				l.handleNotify(true)
			}
		case b := <-l.restores:
			l.beginRestore(b)
		case done := <-l.deposed:
			if l.leading && l.raft.state() != raft.Leader {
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
	l.term++
	l.tries = 0
	l.retry = nil
	l.cleared = nil
	l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: leadership changed meanwhile", fsm.ErrUnknown))
	l.endTerm("another node may lead")
	if gained && !l.host.hasFailed() {
		l.log.Info("elected, taking over", "raft_term", l.raft.term())
		if term := l.raft.term(); term != l.watched {
			l.watched = term
			l.host.elected(term)
		}
		if !wasServing {
			l.cleared = l.host.clearance()
		}
		if l.cleared == nil {
			l.takeover()
		}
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
		l.f.Follow()
	}
}

// takeover proposes this node's Takeover; the result arrives on l.results. It is called from run, so a
// Takeover of an earlier term cannot be appended after this one and end its epoch.
func (l *leadership) takeover() {
	term := l.term
	own := l.newTakeover(wallClock())
	l.retry = nil
	l.restore.applyTo(own)
	done := func(res fsm.Result, err error) { l.deliver(takeoverResult{term: term, res: res, err: err}) }
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: own}}})
	if err != nil {
		go done(fsm.Result{}, err)
		return
	}
	l.host.propose(entry, done)
}

func (l *leadership) deliver(d takeoverResult) {
	select {
	case l.results <- d:
	case <-l.ctx.Done():
	}
}

// handleTakeoverResult starts leading if the Takeover was applied and leadership has not changed since.
func (l *leadership) handleTakeoverResult(d takeoverResult) {
	if d.term != l.term || l.leading || l.host.hasFailed() {
		return // superseded by a later gain or loss
	}
	if l.raft.state() != raft.Leader {
		return // the notification of the loss is in flight
	}
	err := d.err
	if err == nil && (d.res.Stale || len(d.res.Outcomes) != 1 || (d.res.Outcomes[0].Code != fsm.TookOver && d.res.Outcomes[0].Code != fsm.Restored)) {
		err = fmt.Errorf("not applied as a takeover (stale: %v)", d.res.Stale)
	}
	if err != nil {
		l.tries++
		if errors.Is(err, fsm.ErrNotExecuted) && l.tries < takeoverTries {
			l.retry = time.After(takeoverRetry)
			return
		}
		l.log.Warn("elected but the takeover failed", "error", err)
		l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, err))
		l.tries = 0
		l.host.Resign("the takeover failed")
		l.retry = time.After(l.cfg.ElectionTimeout + takeoverRetry) // in case no other node can be elected
		return
	}
	l.leading = true
	ctx, cancel := context.WithCancel(l.ctx)
	l.cancel = cancel
	l.log.Info("leading", "epoch", d.res.Index, "clock", d.res.Clock)
	l.host.beginServing(ctx)
	l.f.Lead(d.res.Index, d.res.Clock)
	l.announceTakeover(d.res)
	l.finishRestore(d.res.Outcomes[0], nil)
}

// announceTakeover appends a no-op tick. It carries the Takeover's commit to the followers immediately
// instead of with raft's next idle AppendEntries, so that they know where to redirect clients.
func (l *leadership) announceTakeover(took fsm.Result) {
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: took.Index, Stamp: took.Clock, Ops: []fsm.Op{{Kind: fsm.KindTick}}})
	if err == nil {
		l.host.propose(entry, func(fsm.Result, error) {})
	}
}

var (
	tokenOrigin      = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	minPlausibleTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	tokenShift       = 22
)

// tokenFloor returns the lowest token that a rebuilt cluster may issue at the given time. It returns 0, no
// floor, if the wall clock is implausible.
func tokenFloor(now time.Time) uint64 {
	if now.Before(minPlausibleTime) {
		return 0
	}
	// Include the fraction of the second, because a cluster can be rebuilt within one. The floor rises by
	// four million per second, faster than tokens are ever granted.
	floor := uint64(now.Unix()-tokenOrigin.Unix())<<tokenShift | uint64(now.Nanosecond())<<tokenShift/uint64(time.Second)
	if floor > fsm.MaxTokenFloor { // the FSM would ignore it, and a backup's lower floor with it
		return 0
	}
	return floor
}

func (l *leadership) newTakeover(now time.Time) *fsm.Takeover {
	return &fsm.Takeover{
		NodeID: l.cfg.NodeID, ClientAddr: l.cfg.AdvertiseClientAddr, AdminAddr: l.cfg.AdvertiseAdminAddr,
		TokenFloor: tokenFloor(now), ClusterID: serverid.NewClusterID(),
	}
}
