package frontend

import (
	"container/heap"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// maxIdleWaiterMap is the largest waiters map that a session retains once the map is empty.
const maxIdleWaiterMap = 64

// newWaiter returns a waiter for an acquire that will be granted or queued, from the free list if
// possible.
func (q *sequencer) newWaiter(s *session, r *request, k *keyState) *waiter {
	var w *waiter
	if last := len(q.freeWaiters) - 1; last >= 0 {
		w, q.freeWaiters[last], q.freeWaiters = q.freeWaiters[last], nil, q.freeWaiters[:last]
	} else {
		w = new(waiter)
	}
	*w = waiter{
		sess: s, key: k, owner: r.owner, lease: r.lease, readAt: r.readAt,
		waitEnd: r.readAt.mono + time.Duration(r.wait)*time.Second,
	}
	return w
}

// freeWaiter puts a granted waiter on the free list. It must be in no queue, and its record must be
// resolved.
func (q *sequencer) freeWaiter(w *waiter) {
	if len(q.freeWaiters) < q.cfg.MaxBatchOps {
		*w = waiter{}
		q.freeWaiters = append(q.freeWaiters, w)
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
	w.sess.peakWaiters = max(w.sess.peakWaiters, len(w.sess.waiters))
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
		if len(w.sess.waiters) == 0 && w.sess.peakWaiters > maxIdleWaiterMap {
			w.sess.waiters, w.sess.peakWaiters = nil, 0
		}
	}
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w.prevOwner
	}
	w.nextOwner, w.prevOwner = nil, nil
}

// timeOutWaiters answers Timeout to the acquires whose wait has ended.
func (q *sequencer) timeOutWaiters() {
	for len(q.waits) > 0 && q.waits[0].waitEnd <= q.mono {
		w := q.waits[0]
		q.dequeue(w)
		q.failAcquire(w.sess, w.owner, wire.OpTimeout)
		q.reconcileKey(w.key)
	}
}
