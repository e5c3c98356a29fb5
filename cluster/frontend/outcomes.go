package frontend

import (
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// fate is what the log said of one entry.
type fate struct {
	entry *entry
	res   fsm.Result
	err   error
}

// settle answers every request of an entry whose fate is known.
func (q *sequencer) settle(f fate) {
	current := q.leading && f.entry.epoch == q.epoch
	if current {
		q.flying--
		q.forgetKeeps(f.entry)
		q.returning.answered(q.mono, f.entry.sealed.mono, f.entry.clients())
	}
	switch {
	case f.err == nil && !f.res.Stale:
		q.stats.observeCommit(q.mono - f.entry.sealed.mono)
		q.executed(f.entry, f.res.Outcomes, current)
		if current && q.missing != 0 && f.entry.number > q.missing {
			// It was made for what the other would have done, and so was what is known of its keys.
			q.abdicate("the log has turned an entry away and taken the next", nil)
		}
	case f.err == nil || errors.Is(f.err, fsm.ErrNotExecuted):
		q.notExecuted(f.entry, current)
		if current && f.res.Stale {
			q.abdicate("another leader has taken over", nil)
		} else if current && q.flying > 0 && q.missing == 0 {
			q.missing = f.entry.number
		}
	default:
		// The entry may take effect later or never. Nobody may be told either,
		// and nothing can be predicted from here on.
		if current {
			q.abdicate("the fate of a log entry is unknown", f.err)
		}
		q.unknown(f.entry)
	}
	if q.flying == 0 {
		q.missing = 0
	}
	clear(f.entry.recs)
	q.spare, f.entry.recs = f.entry.recs[:0], nil
}

// executed answers from the outcomes. The keys' predictions matter only while
// the entry is of the current term of leadership.
func (q *sequencer) executed(e *entry, outcomes []fsm.Outcome, current bool) {
	if len(outcomes) != len(e.recs) {
		q.log.Error("an applied entry has another number of outcomes than operations", "outcomes", len(outcomes), "operations", len(e.recs))
		if current {
			q.abdicate("an entry's outcomes cannot be told apart", nil)
		}
		q.unknown(e)
		return
	}
	for i := range e.recs {
		r := &e.recs[i]
		if current && r.key != nil {
			q.noteOutcome(e, r, outcomes[i])
		}
		if outcomes[i].Code == fsm.Forbidden {
			q.forbidden(r)
			continue
		}
		switch r.kind {
		case fsm.KindGrant:
			q.granted(e, r, outcomes[i], current)
		case fsm.KindRelease:
			q.verdict(r, outcomes[i].Code == fsm.Released, wire.OpReleased)
		case fsm.KindKeep:
			if current && !r.stray && outcomes[i].Code == fsm.NotHeld && r.key.holder == r.token {
				r.key.holder = 0 // its lease had run out: later keeps are strays, and put off nobody's turn
			}
			q.verdict(r, outcomes[i].Code == fsm.Kept, wire.OpKept)
		case fsm.KindExpire:
			if outcomes[i].Code == fsm.Expired {
				q.stats.expired.Add(1)
				q.noteLapsed(r.ended)
			}
		}
	}
	if !current {
		return
	}
	q.restAll(e)
}

// stateOf returns the state of a record's key, or nil. Strays name theirs only: the
// state may have been dropped or made anew meanwhile.
func (q *sequencer) stateOf(r *record) *keyState {
	if r.stray {
		return q.keys[r.key.key]
	}
	return r.key
}

// noteOutcome takes an executed operation off its key's account. What it has left spares the next request for
// that key a look into the table, but only if no later entry can have been settled before.
func (q *sequencer) noteOutcome(e *entry, r *record, o fsm.Outcome) {
	if !r.stray {
		r.key.inflight--
	}
	if k := q.stateOf(r); k != nil {
		k.left = standingAfter(o)
		k.left.known = k.left.known && e.number == q.proposed
	}
}

// restAll lets the keys of a settled entry rest, also those of strays: a token that was
// guessed right has made the prediction wrong.
func (q *sequencer) restAll(e *entry) {
	for i := range e.recs {
		if k := q.stateOf(&e.recs[i]); k != nil {
			q.rest(k)
		}
	}
}

// granted delivers the outcome of one proposed acquire.
func (q *sequencer) granted(e *entry, r *record, o fsm.Outcome, current bool) {
	w := r.wait
	if current {
		q.grants--
		if r.key.holder == granting {
			r.key.holder = o.Token // of the new grant, or of who holds it instead
		}
	}
	if o.Code == fsm.Granted {
		defer q.reuse(w)
		q.stats.granted.Add(1)
		q.stats.observeGrant(q.mono-w.readAt.mono, w.queued)
		ref := grantRef{r.key.key, o.Token}
		if !q.may(w.sess, r.key.key) { // the rules have changed meanwhile
			q.denied(w.sess, w.owner, r.key.key)
			q.giveBack(ref)
			return
		}
		waited := e.sealed.since(w.readAt) / time.Millisecond // its client counts the lease from then on
		q.stats.waited.Add(uint64(waited))
		reply := wire.Reply{Op: wire.OpAcquired, Owner: w.owner, Token: o.Token, WaitedMS: uint32(waited)}
		if !q.reply(w.sess, &reply, ref) {
			q.giveBack(ref)
		}
		return
	}
	// The table knew of a holder that the prediction did not. The acquire goes
	// back where it was: no one behind it has been served meanwhile.
	switch {
	case w.sess.closed:
		w.sess.giveRoom(1)
	case w.waitEnd <= q.mono:
		q.answer(w.sess, w.owner, wire.OpTimeout)
	case !current:
		q.moved(w.sess, w.owner)
	default:
		q.putBack(w)
	}
}

// putBack has an acquire wait at the head of its queue again, unless something has come while it was being granted that
// looked for it there: a cancel that may have meant it, or a change of rules.
func (q *sequencer) putBack(w *waiter) {
	switch {
	case w.strays != w.sess.strays && (w.sess.stray == w.owner || w.sess.strays-w.strays > 1):
		q.moved(w.sess, w.owner)
	case !q.may(w.sess, w.key.key):
		q.denied(w.sess, w.owner, w.key.key)
	default:
		q.enqueue(w, true)
	}
}

// verdict answers a release or a keep; one of our own needs no answer.
func (q *sequencer) verdict(r *record, done bool, op wire.Op) {
	if done && r.kind == fsm.KindRelease {
		q.stats.released.Add(1)
	} else if done {
		q.stats.kept.Add(1)
	}
	if r.told != nil {
		if done {
			r.told(nil)
		} else {
			r.told(ErrNotHeld)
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

// notExecuted deals with an entry that certainly took no effect.
func (q *sequencer) notExecuted(e *entry, current bool) {
	for i := range e.recs {
		r := &e.recs[i]
		q.undo(r, current, current && !e.faulty)
		if current && r.key != nil && !r.stray {
			r.key.inflight--
		}
	}
	if !current {
		return
	}
	q.retryAt = q.mono + retryPause
	q.restAll(e)
	for i := range q.recs { // a release that these keeps came behind may have been turned away
		if r, op := &q.recs[i], &q.ops[i]; r.stray && r.kind == fsm.KindKeep {
			if *r = q.aim(op.Key, op.Token, *r); !r.stray {
				r.key.inflight++
			}
		}
	}
	for i := range e.recs {
		if r := &e.recs[i]; r.kind == fsm.KindRelease && r.sess == nil && r.told == nil {
			q.release(r.key.key, r.token, record{}) // nobody else will ask for it
		}
	}
}

// undo answers Moved to what one record of an unexecuted operation was for. An acquire that may wait goes back to the
// head of the queue, where it was, if it can be tried again: we may go on leading.
func (q *sequencer) undo(r *record, current, again bool) {
	if w := r.wait; w != nil {
		if current {
			q.grants--
		}
		if again && w.waitEnd > q.mono && !w.sess.closed && w.sess.movedAt.Load() == 0 {
			q.putBack(w)
			return
		}
		q.moved(w.sess, w.owner)
	} else if r.sess != nil {
		q.moved(r.sess, r.owner)
	} else if r.told != nil {
		r.told(ErrNotLeading)
	}
}

// unknown ends the sessions that wait for an entry of which nothing can be said. What they
// have in queues was never proposed: that is said before.
func (q *sequencer) unknown(e *entry) {
	var ending []*session
	for i := range e.recs {
		r := &e.recs[i]
		s := r.sess
		if r.wait != nil {
			s = r.wait.sess
		}
		if s != nil {
			q.stats.unknown.Add(1)
			s.giveRoom(1)
			if !s.ending {
				s.ending = true
				ending = append(ending, s)
			}
		} else if r.told != nil {
			r.told(fsm.ErrUnknown)
		}
	}
	q.answerSitting(func(s *session) bool { return s.ending })
	for _, s := range ending {
		q.dismiss(s, func(w *waiter) { q.moved(s, w.owner) })
		s.leave()
	}
}
