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
	current := q.leading && result.entry.epoch == q.epoch
	if current {
		q.inflight--
		q.forgetRenewals(result.entry)
		q.forgetExpiries(result.entry)
		q.linger.entryResolved(q.mono, result.entry.stampedAt.mono, result.entry.clients())
	}
	switch {
	case result.err == nil && !result.res.Stale:
		q.stats.observeCommit(q.mono - result.entry.stampedAt.mono)
		q.executed(result.entry, result.res.Outcomes, current)
		if current && q.firstRejected != 0 && result.entry.number > q.firstRejected {
			// This entry and the predictions for its keys assumed that the rejected entry took effect.
			q.stepDown("the log rejected an entry but committed a later one", nil)
		}
	case result.err == nil || errors.Is(result.err, fsm.ErrNotExecuted):
		q.notExecuted(result.entry, current)
		if current && result.res.Stale {
			q.stepDown("another leader has taken over", nil)
		} else if current && q.inflight > 0 && q.firstRejected == 0 {
			q.firstRejected = result.entry.number
		}
	default:
		// The entry may take effect later or never. Clients must not be told either, and all further
		// predictions would be unreliable.
		if current {
			q.stepDown("the commit outcome of a log entry is unknown", result.err)
		}
		q.indeterminate(result.entry)
	}
	if q.inflight == 0 {
		q.firstRejected = 0
	}
	clear(result.entry.recs)
	q.spareRecs, result.entry.recs = result.entry.recs[:0], nil
}

// executed answers the requests of an applied entry from its outcomes. current reports whether the entry
// belongs to the current term of leadership; predictions are updated only if it does.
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
	for i := range e.recs {
		r := &e.recs[i]
		if current && r.key != nil {
			q.recordOutcome(e, r, outcomes[i])
			q.wakeWatchers(r.key.key, outcomes[i].Code)
		}
		if outcomes[i].Code == fsm.Forbidden {
			q.replyNotOwner(r)
			continue
		}
		switch r.kind {
		case fsm.KindGrant:
			q.granted(e, r, outcomes[i], current)
		case fsm.KindRelease, fsm.KindBreak:
			q.replyReleaseOrKeep(r, outcomes[i].Code == fsm.Released || outcomes[i].Code == fsm.Delayed, wire.OpReleased)
		case fsm.KindKeep:
			if current && !r.staleToken && outcomes[i].Code == fsm.NotHeld && r.key.holder == r.token {
				r.key.holder = 0 // lease expired: later keeps are stale and cannot delay the next waiter
			}
			q.replyReleaseOrKeep(r, outcomes[i].Code == fsm.Kept, wire.OpKept)
		case fsm.KindExpire:
			if outcomes[i].Code == fsm.Expired && !r.expired.Released { // the end of a delay is not a lost lease
				q.stats.expired.Add(1)
				q.recordExpiry(r.expired)
			}
		}
	}
	if !current {
		return
	}
	q.reconcileKeys(e)
}

// recordState returns the current state of a record's key, or nil. A stale-token record does not pin its
// state, which may have been evicted or recreated since, so it is looked up by key.
func (q *sequencer) recordState(r *record) *keyState {
	if r.staleToken {
		return q.keys[r.key.key]
	}
	return r.key
}

// recordOutcome removes an executed operation from its key's in-flight count and caches the resulting
// table state, which saves the next request for the key a table lookup. The cached state is valid only
// if no later entry can have been resolved first.
func (q *sequencer) recordOutcome(e *entry, r *record, o fsm.Outcome) {
	if !r.staleToken {
		r.key.inflight--
	}
	if k := q.recordState(r); k != nil {
		k.applied = tableStateAfter(o)
		k.applied.known = k.applied.known && e.number == q.proposed
	}
}

// reconcileKeys reconciles every key of a resolved entry. That includes the keys of stale-token
// operations, because a correctly guessed token invalidates the prediction.
func (q *sequencer) reconcileKeys(e *entry) {
	for i := range e.recs {
		if k := q.recordState(&e.recs[i]); k != nil {
			q.reconcileKey(k)
		}
	}
}

// granted delivers the outcome of one proposed acquire.
func (q *sequencer) granted(e *entry, r *record, o fsm.Outcome, current bool) {
	w := r.wait
	if current {
		q.endGrant(w)
		if r.key.holder == granting {
			r.key.holder = o.Token // the new grant's token, or the actual holder's
			if o.Shared {
				r.key.holder = unpredicted
			}
		}
	}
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
		waited := e.stampedAt.since(w.readAt) / time.Millisecond // the client adds this to the lease's start
		q.stats.waited.Add(uint64(waited))
		reply := wire.Reply{Op: w.reply, Owner: w.owner, Token: o.Token, WaitedMS: uint32(waited), Slot: o.Slot}
		if !q.reply(w.sess, &reply, ref) {
			q.releaseOrphan(ref)
		}
		return
	}
	// The prediction was wrong: the key is held. The acquire can return to the head of the queue,
	// because no later waiter has been served in the meantime.
	switch {
	case w.sess.closed:
		w.sess.releaseSlots(1)
	case w.waitEnd <= q.mono:
		q.failAcquire(w.sess, w.owner, wire.OpTimeout)
	case !current:
		q.replyMoved(w.sess, w.owner)
	default:
		q.requeue(w)
	}
}

// requeue returns an acquire to the head of its queue, unless it missed an event while its grant was in
// flight: a cancel that may have been meant for it, or a change of the access rules.
func (q *sequencer) requeue(w *waiter) {
	switch missed := w.sess.unmatchedCancels - w.unmatchedCancels; {
	case missed > 1 || missed == 1 && w.sess.lastUnmatchedOwner == w.owner:
		q.replyMoved(w.sess, w.owner)
	case !q.mayAcquire(w.sess, w.key.key):
		q.replyRevoked(w.sess, w.owner, w.key.key)
	default:
		q.enqueue(w, true)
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
	for i := range e.recs {
		r := &e.recs[i]
		q.rejectRecord(r, current, current && !e.unencodable)
		if current && r.key != nil && !r.staleToken {
			r.key.inflight--
		}
	}
	if !current {
		return
	}
	q.retryAt = q.mono + retryPause
	q.reconcileKeys(e)
	for i := range q.recs { // a pending keep may look stale only because of a rejected release
		if r, op := &q.recs[i], &q.ops[i]; r.staleToken && r.kind == fsm.KindKeep {
			if *r = q.classify(op.Key, op.Token, *r); !r.staleToken {
				r.key.inflight++
			}
		}
	}
	for i := range e.recs {
		if r := &e.recs[i]; r.kind == fsm.KindRelease && r.sess == nil && r.notify == nil {
			q.release(r.key.key, r.token, record{}) // retry an orphan's release: no client will
		}
	}
}

// rejectRecord answers Moved for an operation that was not executed. If retry is set, an acquire with
// wait time left returns to the head of its queue instead, because this node may remain the leader.
func (q *sequencer) rejectRecord(r *record, current, retry bool) {
	if w := r.wait; w != nil {
		if current {
			q.endGrant(w)
		}
		if retry && w.waitEnd > q.mono && !w.sess.closed && w.sess.movedAt.Load() == 0 {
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
			s.releaseSlots(1)
			if !s.indeterminate {
				s.indeterminate = true
				closing = append(closing, s)
			}
		} else if r.notify != nil {
			r.notify(fsm.ErrUnknown)
		}
	}
	q.sendRedirects(func(s *session) bool { return s.indeterminate })
	for _, s := range closing {
		q.removeSessionWaiters(s, func(w *waiter) { q.replyMoved(s, w.owner) })
		s.closeAfterFlush()
	}
}
