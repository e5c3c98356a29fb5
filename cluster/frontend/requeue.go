package frontend

import "time"

// Queues do not survive a leader change. Their waiters come back to the new leader in any order, and say
// how long they have already waited.

const (
	// requeueWindow is how long after the start of a term that time counts. Later it is ignored, so it
	// cannot be used to jump the queue.
	requeueWindow = 5 * time.Second
	// reconnectTime is how long after the start of a term clients may still be looking for the leader. Their
	// backoff during an election is at most 100 ms.
	reconnectTime = 150 * time.Millisecond
)

// earlyHandoffs holds the keys that lost a holder within reconnectTime. The holder reconnects in a race with
// the waiters, so granting such a key at once would favour whichever waiter is back first. Other keys, and
// callers that did not wait before the term, are not delayed.
type earlyHandoffs struct {
	keys []string // in order, so that the simulation is deterministic
	has  map[string]bool
}

// noteHandoff records that a holder of key is about to be removed.
func (q *sequencer) noteHandoff(key string) {
	if h := &q.earlyHandoffs; q.mono < q.ledAt+reconnectTime && !h.has[key] {
		if h.has == nil {
			h.has = make(map[string]bool)
		}
		h.keys, h.has[key] = append(h.keys, key), true
	}
}

// awaitsOthers reports whether the grant to w must wait for waiters that may be ahead of it.
func (q *sequencer) awaitsOthers(w *waiter) bool {
	return w.since < q.ledAt && !w.overdue && q.earlyHandoffs.has[w.key.key]
}

// resumeHandoffs lets the early handoffs proceed once reconnectTime has passed.
func (q *sequencer) resumeHandoffs() {
	keys := q.earlyHandoffs.keys
	if len(keys) == 0 || q.mono < q.ledAt+reconnectTime {
		return
	}
	q.earlyHandoffs = earlyHandoffs{}
	for _, key := range keys {
		if k := q.keys[key]; k != nil {
			q.reconcileKey(k)
		}
	}
}
