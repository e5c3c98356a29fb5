package frontend

import "time"

// Queues do not survive a leader change. Their waiters come back to the new leader in any order, and say
// how long they have already waited.

const (
	// requeueWindow is how long after the announcement of a term the time already waited counts. Later it is ignored,
	// so it cannot be used to jump the queue.
	requeueWindow = 5 * time.Second
	// reconnectTime is how long after the announcement clients may still be looking for the leader. An idle waiter
	// takes up to 350 ms to notice a silent leader and 20 ms to start a new attempt, and an election begins no sooner
	// than about 200 ms after the failure. If the leader's connections close, clients are back within their backoff of
	// 100 ms.
	reconnectTime = 200 * time.Millisecond
)

// earlyHandoffs holds the keys that may have had a queue when the term began: those that were held. Their waiters
// and holders reconnect in a race, so granting such a key at once would favour whichever waiter is back first, or let
// a reader pass the writer ahead of it. Free keys, and callers that did not wait before the term, are not delayed.
type earlyHandoffs struct {
	keys   []string // in order, so that the simulation is deterministic
	has    map[string]bool
	orphan map[string]foundOrphan // by key
}

// foundOrphan is a grant that a session has found under the owner of an indeterminate attempt. That attempt had
// reached the head of the queue, so the session's next one has no other waiter to let pass.
type foundOrphan struct {
	sess  *session
	token uint64
}

// requeueing reports whether a waiter's earlier wait still counts. A fleet that needs handshakes returns slowly, and the
// spread grows as it does.
func (q *sequencer) requeueing() bool { return q.mono < q.announcedAt+requeueWindow+10*q.spread() }

// reconnecting reports whether waiters of the previous leader may still be on their way to this one.
func (q *sequencer) reconnecting() bool { return q.announcing || q.mono < q.announcedAt+reconnectTime }

// trackAnnouncement moves announcedAt if the term's first round of announcements takes longer than planned.
func (q *sequencer) trackAnnouncement() {
	if q.announcing {
		q.announcedAt = max(q.announcedAt, q.mono)
		q.announcing = len(q.announcer.round) > 0
	}
}

// delayHandoffs delays the grants of key to waiters from before the term.
func (q *sequencer) delayHandoffs(key string) {
	h := &q.earlyHandoffs
	if h.has[key] {
		return
	}

	if h.has == nil {
		h.has = make(map[string]bool)
		h.orphan = make(map[string]foundOrphan)
	}
	h.keys = append(h.keys, key)
	h.has[key] = true
}

// noteHandoff records that the holder of key with this token is about to be removed.
func (q *sequencer) noteHandoff(key string, token uint64) {
	if q.reconnecting() {
		q.delayHandoffs(key)
		// The session that found an orphan goes first only if it is that orphan which makes room.
		if q.earlyHandoffs.orphan[key].token != token {
			delete(q.earlyHandoffs.orphan, key)
		}
	}
}

// noteWaiter delays the handoffs of w's key if w began to wait before the term and the key has a holder.
func (q *sequencer) noteWaiter(w *waiter) {
	if w.since < q.ledAt && q.reconnecting() {
		if _, held := q.table.Lookup(w.key.key); held {
			q.delayHandoffs(w.key.key)
		}
	}
}

// noteOrphan records that s has found a grant of key by its owner.
func (q *sequencer) noteOrphan(s *session, key string, token uint64) {
	if q.reconnecting() {
		q.delayHandoffs(key)
		q.earlyHandoffs.orphan[key] = foundOrphan{s, token}
	}
}

// awaitsReturningWaiters reports whether the grant to w must wait for waiters that were ahead of it at the previous
// leader and may not be back yet. An overdue acquire cannot wait for them, and a foundOrphan shows that there are none.
func (q *sequencer) awaitsReturningWaiters(w *waiter) bool {
	h := &q.earlyHandoffs
	waitedBeforeTerm := w.since < q.ledAt
	return waitedBeforeTerm && !w.overdue && h.has[w.key.key] && h.orphan[w.key.key].sess != w.sess
}

// resumeHandoffs lets the early handoffs proceed once reconnectTime has passed.
func (q *sequencer) resumeHandoffs() {
	keys := q.earlyHandoffs.keys
	if len(keys) == 0 || q.reconnecting() {
		return
	}

	q.earlyHandoffs = earlyHandoffs{}
	for _, key := range keys {
		if k := q.keys[key]; k != nil {
			q.reconcileKey(k)
		}
	}
}
