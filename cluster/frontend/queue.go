package frontend

import (
	"container/heap"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// keepWaiters is how large a map of its queued acquires a session keeps when it has none.
const keepWaiters = 64

// newWaiter makes an acquire that is to be granted or queued, in the room of an earlier one if there is any.
func (q *sequencer) newWaiter(s *session, r *request, k *keyState) *waiter {
	var w *waiter
	if last := len(q.unused) - 1; last >= 0 {
		w, q.unused[last], q.unused = q.unused[last], nil, q.unused[:last]
	} else {
		w = new(waiter)
	}
	*w = waiter{
		sess: s, key: k, owner: r.owner, lease: r.lease, readAt: r.readAt,
		waitEnd: r.readAt.mono + time.Duration(r.wait)*time.Second,
	}
	return w
}

// reuse takes back an acquire that was granted: it is in no queue, and its record is settled.
func (q *sequencer) reuse(w *waiter) {
	if len(q.unused) < q.cfg.MaxBatchOps {
		*w = waiter{}
		q.unused = append(q.unused, w)
	}
}

// enqueue puts w at the tail of its key's queue, or back at its head.
func (q *sequencer) enqueue(w *waiter, front bool) {
	if front {
		w.key.pushFront(w)
	} else {
		q.stats.queued.Add(1)
		w.key.pushBack(w)
	}
	w.enqueuedAt = q.mono
	heap.Push(&q.waits, w)
	if w.sess.waiters == nil {
		w.sess.waiters = make(map[uint64]*waiter)
	}
	w.nextOwner = w.sess.waiters[w.owner]
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w
	}
	w.sess.waiters[w.owner] = w
	w.sess.most = max(w.sess.most, len(w.sess.waiters))
}

// dequeue takes w out of its key's queue, the wait heap and its session.
func (q *sequencer) dequeue(w *waiter) {
	w.queued += q.mono - w.enqueuedAt
	w.key.unlink(w)
	heap.Remove(&q.waits, w.heapPos)
	switch {
	case w.prevOwner != nil:
		w.prevOwner.nextOwner = w.nextOwner
	case w.nextOwner != nil:
		w.sess.waiters[w.owner] = w.nextOwner
	default:
		delete(w.sess.waiters, w.owner)
		if len(w.sess.waiters) == 0 && w.sess.most > keepWaiters {
			w.sess.waiters, w.sess.most = nil, 0
		}
	}
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w.prevOwner
	}
	w.nextOwner, w.prevOwner = nil, nil
}

// endWaits answers the acquires whose wait is over.
func (q *sequencer) endWaits() {
	for len(q.waits) > 0 && q.waits[0].waitEnd <= q.mono {
		w := q.waits[0]
		q.dequeue(w)
		q.answer(w.sess, w.owner, wire.OpTimeout)
		q.rest(w.key)
	}
}
