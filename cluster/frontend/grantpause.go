package frontend

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// busyDelay is how long a caller waits for the Busy of a grant pause. Without it, callers that try again would spin,
// and systemd would give up on their units, which it starts at most five times in 10 s.
const busyDelay = 3 * time.Second

// maxDelayedPerSession is the number of a session's waiters from which Busy is not delayed. The Go client sends at most
// 8192 acquires at a time, and reports a timeout for those that it could not send within their wait.
const maxDelayedPerSession = 4096

// grantPause is a leader's view of the table's pause. Within a term, only its own operations replace that pause.
type grantPause struct {
	end        time.Duration // cluster time; the latest of the table's deadline and those of the unresolved operations
	unresolved int
	left       time.Duration // until end, as of the latest updateGrantPause
}

func (p *grantPause) active() bool { return p.left > 0 }

// Pause replaces the table's pause with one that lasts for d, in whole milliseconds. 0 ends it. No grant follows the
// new pause in the log. An error that wraps fsm.ErrUnknown means that the pause may have been replaced.
func (s *Server) Pause(ctx context.Context, d time.Duration) error {
	// An invalid operation would keep its whole entry from being encoded.
	if _, err := fsm.AppendEntry(nil, &fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindPause, Delay: d}}}); err != nil {
		return fmt.Errorf("pause for %v: want whole milliseconds up to %v", d, fsm.MaxPause)
	}

	return s.commit(ctx, func(notify func(error)) { s.q.addPause(d, notify) })
}

// addPause adds a pause operation to the batch. A longer pause takes effect at once, and a shorter one when it is applied.
func (q *sequencer) addPause(d time.Duration, notify func(error)) {
	p := &q.grantPause
	p.unresolved++
	p.end = max(p.end, q.clock.cluster+d)
	q.updateGrantPause()

	epoch := q.epoch
	q.add(fsm.Op{Kind: fsm.KindPause, Delay: d}, record{notify: func(err error) {
		if q.leading && q.epoch == epoch {
			q.pauseResolved()
		}
		notify(err)
	}})
}

// pauseResolved takes the deadline from the table, once no operation can change it.
func (q *sequencer) pauseResolved() {
	p := &q.grantPause
	p.unresolved--
	p.end = max(p.end, q.table.PauseEnd())
	if p.unresolved == 0 {
		p.end = q.table.PauseEnd()
	}
	q.updateGrantPause()
	q.announceGrantPause()
}

// clockMatters reports whether the table has a deadline, so that the cluster clock must run and reach the log.
func (q *sequencer) clockMatters() bool { return q.table.Len() > 0 || q.table.PauseEnd() != 0 }

// grantPauseReason returns what a client is told with Busy.
func (q *sequencer) grantPauseReason() string {
	if !q.grantPause.active() { // the pause has ended since it cut the wait short
		return "grants were paused (holdfast pause)"
	}
	return "the cluster grants no new locks for another " + max(q.grantPause.left.Round(time.Second), time.Second).String() + " (holdfast pause)"
}

// updateGrantPause compares the deadline with the cluster clock, and begins or ends the pause.
func (q *sequencer) updateGrantPause() {
	p := &q.grantPause
	wasActive := p.active()
	p.left = max(p.end-q.clock.cluster, 0)
	if p.active() == wasActive {
		return
	}
	if p.active() {
		q.log.Warn("grants are paused", "reason", q.grantPauseReason(), "left", p.left.Round(time.Second).String())
		return
	}

	q.log.Info("grants are no longer paused", "waiters", q.queuedAcquires())
	for _, w := range q.waits { // not q.keys, whose order is random
		if !w.isWatcher() && w == w.key.head {
			q.reconcileKey(w.key)
		}
	}
}

// announceGrantPause tells the sessions with queued acquires how long a new pause lasts.
func (q *sequencer) announceGrantPause() {
	if !q.grantPause.active() {
		return
	}
	for _, w := range q.waits {
		if !w.isWatcher() && !w.awaitsBusy {
			q.sendNotice(w.sess, limitGrantPause)
		}
	}
}

// endsInGrantPause reports whether the wait of a new acquire ends before anything can be granted.
func (q *sequencer) endsInGrantPause(r *request) bool {
	waitLeft := r.readAt.mono + r.wait - q.mono
	return q.grantPause.active() && waitLeft < q.grantPause.left
}

// delayBusy handles an acquire whose wait ends within the pause. It queues until its Busy is due, so that cancels and
// the limits on waiters apply as usual. If it cannot queue, it gets Busy now.
func (q *sequencer) delayBusy(s *session, r *request, key string) {
	// The delay counts from the start of the call. Clients cancel a long wait themselves when it ends, and would
	// report a timeout if a request that was sent near that end were still queued.
	r.wait = min(r.wait, busyDelay-r.waited)

	// A gateway's call occupies a whole connection. Delayed calls would fill the caller's pool, and block its renewals.
	_, isCall := s.conn.(*callConn)
	wantsDelay := r.wait > 0 && !isCall

	k := q.stateFor(key)
	bytes := acquireBytes(s, r, key)
	sessionHasRoom := len(s.waiters.all) < min(maxDelayedPerSession, q.cfg.MaxInflightPerSession/2)
	if wantsDelay && sessionHasRoom && q.limitFor(s, r, k, bytes, false) == noLimit {
		w := q.newWaiter(s, r, k, bytes)
		w.awaitsBusy = true
		q.enqueue(w, false)
	} else {
		q.busyAcquire(s, r.owner, key, limitGrantPause)
	}
	q.evictKey(k)
}
