package frontend

import (
	"container/heap"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/holdfast-lock/holdfast/internal/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// newWaiter returns a waiter for an acquire, from the free list if possible.
func (q *sequencer) newWaiter(s *session, r *request, k *keyState, bytes int) *waiter {
	var w *waiter
	if last := len(q.freeWaiters) - 1; last >= 0 {
		w, q.freeWaiters[last], q.freeWaiters = q.freeWaiters[last], nil, q.freeWaiters[:last]
	} else {
		w = new(waiter)
	}
	q.arrivals++
	*w = waiter{
		sess: s, key: k, owner: r.owner, lease: r.lease, limit: r.limit, value: r.value, reply: wire.OpAcquired,
		account: q.accountOf(s), bytes: int32(bytes),
		endsBefore: k.ends, readAt: r.readAt, waitEnd: r.readAt.mono + r.wait, since: q.mono, arrival: q.arrivals,
	}
	if r.op == wire.OpAcquireExt {
		w.reply = wire.OpGranted
		if r.wait > 0 && q.requeueing() {
			if r.waited > 0 {
				w.since = r.readAt.mono - r.waited
			}
			q.noteWaiter(w)
		}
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

// enqueue puts an acquire in its place in its key's queue. That is near the tail for a new one, and near
// the head for one that returns from a failed grant.
func (q *sequencer) enqueue(w *waiter, returning bool) {
	var prev *waiter
	if returning {
		for next := w.key.head; next != nil && next.before(w); next = next.next {
			prev = next
		}
	} else {
		prev = w.key.placeBehind(w)
	}
	w.key.insertAfter(prev, w)
	w.enqueuedAt = q.mono
	w.account.addWaiters(1)
	q.track(w)
}

// markSpacing is the number of waiters that placeBehind passes before it marks one.
const markSpacing = 64

// placeBehind returns the waiter behind which a new one belongs, or nil for the head. That is the tail, except
// when waiters return to a new leader in any order. The walk then starts at the nearest mark and leaves marks
// behind, so that rebuilding a long queue does not take quadratic time.
func (k *keyState) placeBehind(w *waiter) *waiter {
	prev, i := k.tail, k.markAfter(w)
	if i < len(k.marks) {
		prev = k.marks[i]
	}
	for passed := 1; prev != nil && w.before(prev); passed++ {
		if passed%markSpacing == 0 {
			prev.marked, k.marks = true, slices.Insert(k.marks, i, prev)
		}
		prev = prev.prev
	}
	return prev
}

// markAfter returns the index of the first mark that is behind w in the queue's order.
func (k *keyState) markAfter(w *waiter) int {
	return sort.Search(len(k.marks), func(i int) bool { return w.before(k.marks[i]) })
}

// endOverdue discounts an overdue acquire that leaves the queue.
func (k *keyState) endOverdue() {
	if k.overdue--; k.overdue > 0 {
		return
	}
	if k.late = shift(k.late, len(k.late)); cap(k.late) > 2 { // keeps an attempt on a free key from allocating
		k.late = nil
	}
}

// remove takes an acquire out of the queue.
func (k *keyState) remove(w *waiter) {
	if w.marked {
		i := k.markAfter(w)
		w.marked, k.marks = false, slices.Delete(k.marks, i-1, i)
	}
	if k.unlink(w); k.n == 0 {
		k.marks = nil
	}
}

// setTentative sets w.tentative, for an acquire in a queue. Time counts as queueing only while it is not set.
func (q *sequencer) setTentative(w *waiter, tentative bool) {
	delta := -1
	if tentative {
		delta = 1
	}
	w.tentative, w.enqueuedAt = tentative, q.mono
	w.key.tentative += delta
	q.tentative += delta
	w.account.addWaiters(-delta)
}

// blocksSession reports whether a wait that is too long for version 1 would take the session's last
// in-flight slot, once it has more waiters. The server would then not read the session, and so not see it
// close, for up to a day.
func (q *sequencer) blocksSession(s *session, wait time.Duration, more int) bool {
	return wait > math.MaxUint8*time.Second && len(s.waiters.all)+more >= max(q.cfg.MaxInflightPerSession, 2)
}

// track adds w to the wait heap and to its session.
func (q *sequencer) track(w *waiter) {
	heap.Push(&q.waits, w)
	q.reserve(w, 1)
	w.sess.waiters.add(w)
}

// dequeue takes w out of its list, the wait heap and its session.
func (q *sequencer) dequeue(w *waiter) {
	heap.Remove(&q.waits, w.heapPos)
	q.reserve(w, -1)
	if w.watch != nil {
		q.unlinkWatcher(w)
		q.watchers.n--
	} else {
		if w.tentative {
			q.setTentative(w, false)
		}
		w.key.remove(w)
		if waited := q.mono - w.enqueuedAt; waited > 0 {
			w.queued += waited
			q.contention.Add(w.key.key, activity.Waiting{Waited: waited}, q.mono)
		}
		w.account.addWaiters(-1)
	}
	if w.overdue {
		w.overdue, w.waitEnd = false, q.mono
		w.key.endOverdue()
	}
	w.sess.waiters.remove(w)
}

// queuedAcquires returns the number of acquires that wait for a holder.
func (q *sequencer) queuedAcquires() int { return len(q.waits) - q.watchers.n - q.tentative }

// waitersFor returns the number of acquires that wait for a holder of key.
func (q *sequencer) waitersFor(key string) uint32 {
	if k := q.keys[key]; k != nil {
		return uint32(k.waiters())
	}
	return 0
}

// timeOutWaiters handles the waiters whose wait has ended.
func (q *sequencer) timeOutWaiters() {
	for len(q.waits) > 0 && q.waits[0].waitEnd <= q.mono {
		switch w := q.waits[0]; {
		case w.watch != nil:
			q.makeDue(w)
		case w.awaitsAdmission():
			q.postponeTimeout(w)
		case q.awaitsOthers(w): // it can wait no longer, and may fit
			q.postponeTimeout(w)
			q.examine(w.key)
		default:
			q.dequeue(w)
			q.timeOut(w.sess, w.owner, w.key.key)
			q.reconcileKey(w.key)
		}
	}
}
