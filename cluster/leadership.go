package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
)

// takeoverRetry is the delay before a leader proposes a failed Takeover again.
const takeoverRetry = 100 * time.Millisecond

// takeoverTries is the number of attempts before the leader resigns.
const takeoverTries = 5

// leadership turns raft's leadership notifications into calls of Lead and Follow. Only run accesses its
// fields.
type leadership struct {
	n *Node
	f FrontEnd

	term    uint64             // counts gains and losses (not raft's term); tags in-flight Takeovers
	watched uint64             // raft's term of the last progressWatch
	tries   int                // failed Takeovers of this term
	retry   <-chan time.Time   // fires when the next attempt is due; nil if none is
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

func newLeadership(n *Node, f FrontEnd) *leadership {
	return &leadership{
		n: n, f: f, results: make(chan takeoverResult, 4), pings: make(chan chan struct{}), deposed: make(chan chan struct{}),
		newTerm: make(chan struct{}, 1), restores: make(chan *restoreRequest),
	}
}

// noticeLoss ends the term at once if raft no longer leads. Raft reports that only after it has saved its vote
// for the successor, which on a slow disk would keep clients here for several more fsyncs.
func (l *leadership) noticeLoss() {
	done := make(chan struct{})
	select {
	case l.deposed <- done:
		<-done
	case <-l.n.ctx.Done():
	}
}

// run is the only reader of raft's notifications (raft blocks while they are unread) and the only caller
// of the FrontEnd. It returns when the node stops.
func (l *leadership) run() {
	defer l.endTerm("shutting down")
	failing := l.n.failing
	for {
		select {
		case <-l.n.ctx.Done():
			return
		case <-failing:
			failing, l.retry = nil, nil
			l.term++
			l.endTerm("this node has failed")
		case gained := <-l.n.notify:
			l.handleNotify(gained)
		case done := <-l.results:
			l.handleTakeoverResult(done)
		case <-l.retry:
			l.takeover()
		case <-l.newTerm:
			if l.leading && !l.n.hasFailed() {
				l.handleNotify(true)
			}
		case b := <-l.restores:
			l.beginRestore(b)
		case done := <-l.deposed:
			if l.leading && l.n.raft.Load().State() != raft.Leader {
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
	l.term++
	l.tries, l.retry = 0, nil
	l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: leadership changed meanwhile", fsm.ErrUnknown))
	l.endTerm("another node may lead")
	if gained && !l.n.hasFailed() {
		l.n.log.Info("elected, taking over", "raft_term", l.n.raft.Load().CurrentTerm())
		if term := l.n.term(); l.n.cfg.LeaderHandover && term != l.watched {
			l.watched = term
			l.n.spawn((&progressWatch{n: l.n, term: term}).run)
		}
		l.takeover()
	}
}

// endTerm ends the current term, if there is one.
func (l *leadership) endTerm(why string) {
	l.n.leading.Store(false)
	l.n.membership.Store(nil)
	if l.cancel != nil {
		l.cancel()
		l.cancel = nil
	}
	if l.leading {
		l.leading = false
		l.n.log.Info("no longer leading", "reason", why)
		l.f.Follow()
	}
}

// takeover proposes this node's Takeover; the result arrives on l.results. It is called from run, so a
// Takeover of an earlier term cannot be appended after this one and end its epoch.
func (l *leadership) takeover() {
	term, n, own := l.term, l.n, l.n.lead.newTakeover(wallClock())
	l.retry = nil
	l.restore.applyTo(own)
	done := func(res fsm.Result, err error) { l.deliver(takeoverResult{term: term, res: res, err: err}) }
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: own}}})
	if err != nil {
		n.spawn(func() { done(fsm.Result{}, err) })
		return
	}
	n.propose(entry, done)
}

func (l *leadership) deliver(d takeoverResult) {
	select {
	case l.results <- d:
	case <-l.n.ctx.Done():
	}
}

// handleTakeoverResult starts leading if the Takeover was applied and leadership has not changed since.
func (l *leadership) handleTakeoverResult(d takeoverResult) {
	r := l.n.raft.Load()
	if d.term != l.term || l.leading || l.n.hasFailed() {
		return // superseded by a later gain or loss
	}
	if r.State() != raft.Leader {
		return // the notification of the loss is in flight
	}
	err := d.err
	if err == nil && (d.res.Stale || len(d.res.Outcomes) != 1 || d.res.Outcomes[0].Code != fsm.TookOver && d.res.Outcomes[0].Code != fsm.Restored) {
		err = fmt.Errorf("not applied as a takeover (stale: %v)", d.res.Stale)
	}
	if err != nil {
		l.tries++
		if errors.Is(err, fsm.ErrNotExecuted) && l.tries < takeoverTries {
			l.retry = time.After(takeoverRetry)
			return
		}
		l.n.log.Warn("elected but the takeover failed", "error", err)
		l.finishRestore(fsm.Outcome{}, fmt.Errorf("%w: %w", fsm.ErrUnknown, err))
		l.tries = 0
		l.n.Resign("the takeover failed")
		l.retry = time.After(l.n.cfg.ElectionTimeout + takeoverRetry) // in case no other node can be elected
		return
	}
	l.leading = true
	ctx, cancel := context.WithCancel(l.n.ctx)
	l.cancel = cancel
	m := newMembership(ctx, l.n)
	l.n.spawn(m.run)
	if l.n.cfg.LeaderHandover {
		l.n.spawn(func() { l.n.handovers.watchOwnSpeed(ctx) })
	}
	l.n.membership.Store(m)
	l.n.log.Info("leading", "epoch", d.res.Index, "clock", d.res.Clock)
	l.n.leading.Store(true)
	l.f.Lead(d.res.Index, d.res.Clock)
	l.announceTakeover(d.res)
	l.finishRestore(d.res.Outcomes[0], nil)
}

// announceTakeover appends a no-op tick. It carries the Takeover's commit to the followers immediately
// instead of with raft's next idle AppendEntries, so that they know where to redirect clients.
func (l *leadership) announceTakeover(took fsm.Result) {
	entry, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: took.Index, Stamp: took.Clock, Ops: []fsm.Op{{Kind: fsm.KindTick}}})
	if err == nil {
		l.n.propose(entry, func(fsm.Result, error) {})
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
		NodeID: l.n.cfg.NodeID, ClientAddr: l.n.cfg.AdvertiseClientAddr, AdminAddr: l.n.cfg.AdvertiseAdminAddr,
		TokenFloor: tokenFloor(now), ClusterID: serverid.NewClusterID(),
	}
}
