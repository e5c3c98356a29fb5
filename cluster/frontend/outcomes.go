package frontend

import (
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// commitResult is the commit outcome of one entry, as reported by Log.Propose.
type commitResult struct {
	entry *entry
	res   fsm.Result
	err   error
}

// resolve answers every request in an entry, given the entry's commit outcome.
func (q *sequencer) resolve(result commitResult) {
	// An entry of an earlier term still has requests to answer, but follow has already reset what counted it.
	e := result.entry
	current := q.leading && e.epoch == q.epoch
	if current {
		q.inflight--
		q.forgetRenewals(e)
		q.forgetExpiries(e)
		q.forgetRegrants(e)
		q.uncount(e)
		q.linger.entryResolved(q.mono, e.stampedAt.mono, e.returningClients())
	}

	// A stale entry was committed after another Takeover, so the table has not executed it.
	switch {
	case result.err == nil && !result.res.Stale:
		q.stats.observeCommit(q.mono - e.stampedAt.mono)
		if current {
			q.clock.committed()
			if q.inflight > 0 { // the next entry may stall too
				q.clock.awaitCommit()
			}
		}
		q.executed(e, result.res.Outcomes, current)
		followsRejected := q.firstRejected != 0 && e.number > q.firstRejected
		if current && followsRejected {
			// This entry's grants and renewals assumed that the rejected entry took effect.
			q.stepDown("the log rejected an entry but committed a later one", nil)
		}
	case result.err == nil || errors.Is(result.err, fsm.ErrNotExecuted):
		q.notExecuted(e, current)
		if current && result.res.Stale {
			q.stepDown("another leader has taken over", nil)
		} else if current && q.inflight > 0 && q.firstRejected == 0 {
			q.firstRejected = e.number
		}
	default:
		// The entry may take effect later or never. Clients must not be told either, and the table no
		// longer shows what a new entry would be applied to.
		if current {
			q.stepDown("the commit outcome of a log entry is unknown", result.err)
		}
		q.indeterminate(e)
	}
	if q.inflight == 0 {
		q.firstRejected = 0
	}

	// The next entry reuses the buffer of the records.
	clear(e.recs)
	q.spareRecs = e.recs[:0]
	e.recs = nil
}

// uncount removes the operations of a resolved entry from the counts of their keys.
func (q *sequencer) uncount(e *entry) {
	for i := range e.recs {
		switch r := &e.recs[i]; r.kind {
		case fsm.KindGrant:
			q.endGrant(r.wait)
		case fsm.KindRelease, fsm.KindBreak, fsm.KindExpire:
			r.key.endsResolved++
			if r.success != nil {
				r.key.successes--
				q.countMarker(r.success, -1)
			}
		}
	}
}

// executed answers the requests of an applied entry from its outcomes. current reports whether the entry
// belongs to the current term of leadership.
func (q *sequencer) executed(e *entry, outcomes []fsm.Outcome, current bool) {
	if len(outcomes) != len(e.recs) {
		q.log.Error("applied entry has a different number of outcomes than operations",
			"outcomes", len(outcomes), "operations", len(e.recs))
		if current {
			q.stepDown("an entry's outcomes do not match its operations", nil)
		}
		q.indeterminate(e)
		return
	}

	successors := successorTokens(e, outcomes)
	for i := range e.recs {
		r := &e.recs[i]
		code := outcomes[i].Code
		if current && r.key != nil {
			q.wakeWatchers(r.key.key, code)
		}
		if code == fsm.Forbidden {
			q.replyNotOwner(r)
			continue
		}

		switch r.kind {
		case fsm.KindGrant:
			q.granted(e, r, outcomes[i], current)
		case fsm.KindRelease, fsm.KindBreak:
			q.replyRelease(r, code == fsm.Released || code == fsm.Delayed)
		case fsm.KindKeep:
			if r.successor != nil && code == fsm.Kept {
				q.replyRegrant(r, successors[r.token])
			} else {
				q.replyReleaseOrKeep(r, code == fsm.Kept, wire.OpKept)
			}
		case fsm.KindPause, fsm.KindTick:
			if r.notify != nil {
				r.notify(nil)
			}
		case fsm.KindExpire:
			if code == fsm.Expired && !r.expired.Released { // the end of a delay is not a lost lease
				q.stats.expired.Add(1)
				q.recordExpiry(r.expired)
			}
		}
	}

	// Reconcile only now, when every acquire whose grant failed is back in its queue.
	if current {
		q.reconcileKeys(e)
	}
}

// reconcileKeys reconciles the keys whose holders a resolved entry may have changed.
func (q *sequencer) reconcileKeys(e *entry) {
	for i := range e.recs {
		r := &e.recs[i]
		if r.key != nil && r.kind != fsm.KindKeep {
			q.reconcileKey(r.key)
		}
		if r.kind == fsm.KindGrant || r.grantsMarker {
			q.reconcileRuns(r.key.key)
		}
	}
}

// granted delivers the outcome of one proposed acquire.
func (q *sequencer) granted(e *entry, r *record, o fsm.Outcome, current bool) {
	w := r.wait
	if o.Code == fsm.Granted {
		defer q.freeWaiter(w)
		q.stats.granted.Add(1)
		q.stats.observeGrant(q.mono-w.readAt.mono, w.queued)

		ref := grantRef{r.key.key, o.Token}
		if !q.mayAcquire(w.sess, r.key.key) { // the access rules changed while the grant was in flight
			q.replyRevoked(w.sess, w.owner, r.key.key)
			q.releaseOrphan(ref)
			return
		}

		// The client adds the wait to the time at which it sent the request, to find the start of the lease. So the
		// wait ends at the entry's timestamp, and must not be overestimated.
		waited := e.stampedAt.since(w.readAt) / time.Millisecond
		q.stats.waited.Add(uint64(waited))
		reply := wire.Reply{Op: w.reply, Owner: w.owner, Token: o.Token, WaitedMS: uint32(waited), Slot: o.Slot}
		if !q.reply(w.sess, &reply, ref) {
			q.releaseOrphan(ref)
		}
		return
	}

	// A renewal in an earlier entry kept the key held. The acquire can return to the head of the queue,
	// because no later waiter has been served in the meantime.
	switch {
	case w.sess.closed:
		w.sess.releaseSlots(1)
	case w.waitEnd <= q.mono:
		q.timeOut(w)
	case !current:
		q.replyMoved(w.sess, w.owner)
	default:
		q.requeue(w)
	}
}

// requeue returns an acquire to the head of its queue, unless it missed an event while its grant was in
// flight: a cancel that may have been meant for it, a change of the access rules, or its job's marker.
func (q *sequencer) requeue(w *waiter) {
	// A session remembers only the owner of its latest unmatched cancel, so any earlier one may have been for w.
	missed := w.sess.unmatchedCancels - w.unmatchedCancels
	mayBeCancelled := missed > 1 || (missed == 1 && w.sess.lastUnmatchedOwner == w.owner)
	switch {
	case mayBeCancelled:
		// Moved is correct whether or not w was cancelled: it was not executed, and a caller that still waits retries.
		q.replyMoved(w.sess, w.owner)
	case !q.mayAcquire(w.sess, w.key.key):
		q.replyRevoked(w.sess, w.owner, w.key.key)
	case q.answerByMarker(w.sess, w.owner, w.key.key, w.call):
	default:
		q.enqueue(w, true)
	}
}

// replyRelease answers the request behind a release or a break. released says whether that has taken effect.
func (q *sequencer) replyRelease(r *record, released bool) {
	switch {
	case r.success != nil:
		q.replySuccess(r, released)
	case r.note != nil && r.notify != nil:
		r.notify(nil)
	case r.note != nil:
		q.reply(r.sess, &wire.Reply{Op: wire.OpReleased, Owner: r.owner}, grantRef{})
	default:
		q.replyReleaseOrKeep(r, released, wire.OpReleased)
	}
}

// replyReleaseOrKeep answers a release or a keep. The leader's own releases need no reply.
func (q *sequencer) replyReleaseOrKeep(r *record, done bool, op wire.Op) {
	if done && r.kind != fsm.KindKeep {
		q.stats.released.Add(1)
	} else if done {
		q.stats.kept.Add(1)
	}

	if r.notify != nil {
		if done {
			r.notify(nil)
		} else {
			r.notify(ErrNotHeld)
		}
	}

	if r.sess == nil {
		return
	}
	if !done {
		q.stats.notHeld.Add(1)
		op = wire.OpNotHeld
	}
	q.reply(r.sess, &wire.Reply{Op: op, Owner: r.owner}, grantRef{})
}

// notExecuted handles an entry that is known to have had no effect.
func (q *sequencer) notExecuted(e *entry, current bool) {
	retry := current && !e.unencodable
	for i := range e.recs {
		q.rejectRecord(&e.recs[i], retry)
	}
	if !current {
		return
	}

	q.retryAt = q.mono + retryPause
	q.reconcileKeys(e)

	// The leader repeats its own releases of orphans, because no client or operator will.
	for i := range e.recs {
		r := &e.recs[i]
		ownRelease := r.kind == fsm.KindRelease && r.sess == nil && r.notify == nil
		if ownRelease {
			q.addOrphanRelease(r.key.key, r.token)
		}
	}
}

// rejectRecord answers Moved for an operation that was not executed. If retry is set, an acquire with
// wait time left returns to the head of its queue instead, because this node may remain the leader.
func (q *sequencer) rejectRecord(r *record, retry bool) {
	if w := r.wait; w != nil {
		stillWaits := w.waitEnd > q.mono && !w.sess.closed
		if retry && stillWaits && !w.sess.graceStarted() {
			q.requeue(w)
			return
		}
		q.replyMoved(w.sess, w.owner)
	} else if r.sess != nil {
		q.replyMoved(r.sess, r.owner)
	} else if r.notify != nil {
		r.notify(ErrNotLeading)
	}
}

// indeterminate closes the sessions that wait for an entry whose outcome is unknown. Their queued
// acquires were never proposed, so those are answered Moved first.
func (q *sequencer) indeterminate(e *entry) {
	var closing []*session
	for i := range e.recs {
		r := &e.recs[i]
		s := r.sess
		if r.wait != nil {
			s = r.wait.sess
		}

		if s != nil {
			q.stats.unknown.Add(1)
			s.releaseSlots(1) // the request gets no reply
			if !s.indeterminate {
				s.indeterminate = true
				closing = append(closing, s)
			}
		} else if r.notify != nil {
			r.notify(fsm.ErrUnknown)
		}
	}

	// Their waiters are in q.redirects if the term has ended, and in the queues if another has begun.
	q.sendRedirects(func(s *session) bool { return s.indeterminate })
	for _, s := range closing {
		q.removeSessionWaiters(s, func(w *waiter) { q.replyMoved(s, w.owner) })
		s.closeAfterFlush()
	}
}
