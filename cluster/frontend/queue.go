package frontend

import (
	"container/heap"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/wire"
)

// newWaiter returns a waiter for an acquire, from the free list if possible.
func (q *sequencer) newWaiter(s *session, r *request, k *keyState, bytes int) *waiter {
	var w *waiter
	if last := len(q.freeWaiters) - 1; last >= 0 {
		w = q.freeWaiters[last]
		q.freeWaiters[last] = nil
		q.freeWaiters = q.freeWaiters[:last]
	} else {
		w = new(waiter)
	}

	q.arrivals++
	*w = waiter{
		sess: s, key: k, owner: r.owner, lease: r.lease, limit: r.limit, value: r.value, reply: wire.OpAcquired,
		account: q.accountOf(s), bytes: int32(bytes),
		endsBefore: k.ends, readAt: r.readAt, waitEnd: r.readAt.mono + r.wait, since: q.mono, arrival: q.arrivals,
	}

	if r.op == wire.OpRun {
		w.scheduled = true
		w.call = r.call()
	}
	if r.op != wire.OpAcquire {
		w.reply = wire.OpGranted
		// Early in a term, the time that the caller has waited at the previous leader restores its place.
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
		prev = w.key.findPredecessor(w)
	}

	w.key.insertAfter(prev, w)
	w.enqueuedAt = q.mono
	w.account.addWaiters(1)
	q.track(w)
}

// skipSpacing is the number of waiters that findPredecessor passes before it adds one to the skip index.
const skipSpacing = 64

// findPredecessor returns the waiter behind which a new one belongs, or nil for the head. That is the tail, except
// when waiters return to a new leader in any order. The walk towards the head then starts at the nearest entry of the
// skip index and adds entries on its way, so that rebuilding a long queue does not take quadratic time.
func (k *keyState) findPredecessor(w *waiter) *waiter {
	prev := k.tail
	i := k.skipEntryAfter(w)
	if i < len(k.skipIndex) {
		prev = k.skipIndex[i]
	}

	for passed := 1; prev != nil && w.before(prev); passed++ {
		if passed%skipSpacing == 0 {
			prev.inSkipIndex = true
			k.skipIndex = slices.Insert(k.skipIndex, i, prev)
		}
		prev = prev.prev
	}
	return prev
}

// skipEntryAfter returns the position of the first waiter in the skip index that is behind w in the queue's order.
func (k *keyState) skipEntryAfter(w *waiter) int {
	return sort.Search(len(k.skipIndex), func(i int) bool { return w.before(k.skipIndex[i]) })
}

// endOverdue discounts an overdue acquire that leaves the queue.
func (k *keyState) endOverdue() {
	k.overdue--
	if k.overdue > 0 {
		return
	}

	// Keep only a small buffer, which lets a try-lock on a free key run without allocating.
	k.overdueList = shift(k.overdueList, len(k.overdueList))
	if cap(k.overdueList) > 2 {
		k.overdueList = nil
	}
}

// remove takes an acquire out of the queue.
func (k *keyState) remove(w *waiter) {
	if w.inSkipIndex {
		i := k.skipEntryAfter(w) // w itself is the entry before that
		w.inSkipIndex = false
		k.skipIndex = slices.Delete(k.skipIndex, i-1, i)
	}

	k.unlink(w)
	if k.n == 0 {
		k.skipIndex = nil
	}
}

// setTentative sets w.tentative, for an acquire in a queue. Time counts as queueing only while it is not set.
func (q *sequencer) setTentative(w *waiter, tentative bool) {
	delta := -1
	if tentative {
		delta = 1
	}

	w.tentative = tentative
	w.enqueuedAt = q.mono
	w.key.tentative += delta
	q.tentative += delta
	w.account.addWaiters(-delta)
}

// blocksSession reports whether a wait that is too long for version 1 would take the session's last in-flight slot.
// The server would then not read the session, and so not see it close, for up to a day. untracked is 1 for a request
// that is not among the session's waiters yet, and 0 for one that is.
func (q *sequencer) blocksSession(s *session, wait time.Duration, untracked int) bool {
	longWait := wait > math.MaxUint8*time.Second
	lastSlot := max(q.cfg.MaxInflightPerSession, 2) // a session with a single slot may still use it
	return longWait && len(s.waiters.all)+untracked >= lastSlot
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

	if w.isWatcher() {
		q.unlinkWatcher(w)
		q.watchers.n--
	} else {
		if w.tentative {
			q.setTentative(w, false) // also resets enqueuedAt, so that no time counts as queueing
		}
		w.key.remove(w)
		if waited := q.mono - w.enqueuedAt; waited > 0 {
			w.queued += waited
			q.contention.Add(w.key.key, activity.Waiting{Waited: waited}, q.mono)
		}
		w.account.addWaiters(-1)
	}

	if w.overdue {
		w.overdue = false
		w.waitEnd = q.mono // postponeTimeout set it to never; if its grant fails, it must not wait again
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
		w := q.waits[0]
		switch {
		case w.isWatcher():
			q.makeDue(w)
		case w.awaitsAdmission():
			q.postponeTimeout(w)
		case q.awaitsReturningWaiters(w): // it may fit, and an overdue acquire is not delayed for them
			q.postponeTimeout(w)
			q.listForAdmission(w.key)
		default:
			q.dequeue(w)
			q.timeOut(w)
			q.reconcileKey(w.key)
		}
	}
}

// acquire puts an acquire in its key's queue, or rejects it, as specified in wire/PROTOCOL.md. Admission
// decides whether it is granted.
func (q *sequencer) acquire(s *session, r *request, key string) {
	if s.closed { // the session's close was handled before this request
		s.releaseSlots(1)
		return
	}
	if !q.mayAcquire(s, key) { // the access rules have changed since the reader checked them
		q.replyRevoked(s, r.owner, key)
		return
	}
	if !q.permits(s, r.owner, &fsm.Op{Kind: fsm.KindGrant, Lease: r.lease, Limit: r.limit, Value: r.value}) {
		return
	}

	q.stats.acquires.Add(1)
	if r.period > 0 && q.answerRunOnArrival(s, r, key) {
		return
	}
	if q.endsInGrantPause(r) {
		q.delayBusy(s, r, key)
		return
	}
	if q.grantPause.active() {
		q.sendNotice(s, limitGrantPause)
	}

	k := q.stateFor(key)
	tryLock := r.wait == 0
	// A request that tolerates other holders may join the decision that is already pending.
	joinsDecision := k.undecided() && r.limit > 1
	firstInQueue := !k.undecided() && k.n == 0
	// If only tentative acquires are ahead, admission may yet refuse them all, for example for their quota. A try-lock
	// must not be told that such a key is taken.
	mayBecomeFirst := tryLock && k.listed && k.waiters() == 0
	mayFit := joinsDecision || (firstInQueue && q.mayHaveRoom(k, r.limit)) || mayBecomeFirst

	bytes := acquireBytes(s, r, key)
	exceeded := q.limitFor(s, r, k, bytes, mayFit)
	switch {
	case tryLock && !mayFit:
		q.replyTimeout(s, r.owner, key)
	case exceeded != noLimit:
		q.busyAcquire(s, r.owner, key, exceeded)
	case mayFit:
		w := q.newWaiter(s, r, k, bytes)
		q.enqueue(w, false)
		q.setTentative(w, true)
		q.listForAdmission(k)
		q.linger.opArrived(q.mono)
	default:
		w := q.newWaiter(s, r, k, bytes)
		q.enqueue(w, false)
		q.stats.queued.Add(1)
		if k.head == w { // the time that it has already waited may have put it ahead of the others; see requeueWindow
			q.reconcileKey(k)
		}
	}
	q.evictKey(k)
}

// limitFor returns the limit that a new acquire would exceed, or noLimit. Admission checks those of the table.
func (q *sequencer) limitFor(s *session, r *request, k *keyState, bytes int, mayFit bool) limit {
	if exceeded := q.bytesLimit(s, bytes); exceeded != noLimit {
		return exceeded
	}

	switch {
	case q.exceedsValueBytes(r.value):
		return limitValueBytes
	case !mayFit:
		return q.waiterLimit(s, k, r.wait, 1)
	case len(q.ops)+q.tentative >= q.cfg.MaxQueue:
		return limitQueue
	}
	return noLimit
}

// waiterLimit returns the limit that one more waiter for k would exceed, or noLimit. untracked is as for
// blocksSession.
func (q *sequencer) waiterLimit(s *session, k *keyState, wait time.Duration, untracked int) limit {
	switch {
	case q.atWaiterQuota(s):
		return limitQuotaWaiters
	case k.waiters() >= q.cfg.MaxWaitersPerKey:
		return limitWaitersPerKey
	case q.queuedAcquires() >= q.cfg.MaxWaiters:
		return limitWaiters
	case q.blocksSession(s, wait, untracked):
		return limitSession
	}
	return noLimit
}

// maxIdleWaiters is the largest capacity that an empty sessionWaiters retains.
const maxIdleWaiters = 64

// sessionWaiters holds a session's queued acquires and watches. Only a cancel looks them up by owner, so the first
// one builds that index, and it is dropped when the last waiter leaves.
type sessionWaiters struct {
	all     []*waiter
	byOwner map[uint64]*waiter // heads of lists linked by waiter.nextOwner; nil if there is no index
}

func (s *sessionWaiters) add(w *waiter) {
	w.sessionPos = len(s.all)
	s.all = append(s.all, w)
	if s.byOwner != nil {
		s.index(w)
	}
}

func (s *sessionWaiters) index(w *waiter) {
	w.nextOwner = s.byOwner[w.owner]
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w
	}
	s.byOwner[w.owner] = w
}

func (s *sessionWaiters) remove(w *waiter) {
	// Move the last waiter into w's place.
	last := len(s.all) - 1
	moved := s.all[last]
	s.all[w.sessionPos] = moved
	moved.sessionPos = w.sessionPos
	s.all[last] = nil
	s.all = s.all[:last]

	if s.byOwner != nil {
		s.unindex(w)
	}
	if last == 0 {
		s.byOwner = nil
		if cap(s.all) > maxIdleWaiters {
			s.all = nil
		}
	}
}

func (s *sessionWaiters) unindex(w *waiter) {
	switch {
	case w.prevOwner != nil:
		w.prevOwner.nextOwner = w.nextOwner
	case w.nextOwner != nil:
		s.byOwner[w.owner] = w.nextOwner
	default:
		delete(s.byOwner, w.owner)
	}
	if w.nextOwner != nil {
		w.nextOwner.prevOwner = w.prevOwner
	}

	w.nextOwner = nil
	w.prevOwner = nil
}

// of returns the waiters with this owner.
func (s *sessionWaiters) of(owner uint64) (found []*waiter) {
	if s.byOwner == nil && len(s.all) > 0 {
		s.byOwner = make(map[uint64]*waiter, len(s.all))
		for _, w := range s.all {
			s.index(w)
		}
	}

	for w := s.byOwner[owner]; w != nil; w = w.nextOwner {
		found = append(found, w)
	}
	return found
}
