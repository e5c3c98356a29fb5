package frontend

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// Admission decides every grant, at the last moment. When the sequencer closes an entry, it takes the holders
// of each undecided key from the table, discounts those that the entry removes, and appends grants for the
// waiters at the head of the queue that then fit.
//
// Admission waits while the key has grants in flight, because the table may or may not include them yet.
// The key is examined again when they are resolved, and when any operation that may make room is.

// never is the waitEnd of a waiter that no timer answers.
const never = time.Duration(math.MaxInt64)

// admission is the sequencer's state for this file.
type admission struct {
	keys  []*keyState // the keys to decide, in FIFO order
	total uint64      // keys ever appended
	// The grants for the entry that is being closed.
	ops  []fsm.Op
	recs []record
	size int
	// ending holds the operations of that entry that may remove a holder, by key with waiters.
	ending  map[*keyState][]*fsm.Op
	closing []fsm.Op       // all of its other operations
	endedBy map[string]int // caches the method of that name
}

// mayHaveRoom reports whether admission might grant k to a waiter with this limit: it fits now, or an
// unresolved operation may remove a holder. k must have no grant in flight.
func (q *sequencer) mayHaveRoom(k *keyState, limit uint32) bool {
	if k.endsResolved < k.ends {
		return true
	}
	holders := q.table.OccupancyFor(k.key, q.clock.cluster, 0)
	k.vacant = holders.Len() == 0
	return holders.Admits(limit)
}

// listForAdmission lists k for admission, unless it is undecided already.
func (q *sequencer) listForAdmission(k *keyState) {
	if !k.undecided() {
		k.listed = true
		q.admission.keys = append(q.admission.keys, k)
		q.admission.total++
	}
}

// reconcileKey runs after an operation on k has been resolved, or the head of its queue has changed.
func (q *sequencer) reconcileKey(k *keyState) {
	if k.n > 0 && !k.undecided() && (k.overdue+k.tentative > 0 || q.mayHaveRoom(k, k.head.limit)) {
		q.listForAdmission(k)
	}
	q.evictKey(k)
}

// awaitsAdmission reports whether the next decision about its key may grant w.
func (w *waiter) awaitsAdmission() bool {
	if w.limit > 1 {
		return w.key.undecided()
	}
	return w.key.listed && (w == w.key.head || w.tentative)
}

// postponeTimeout keeps a waiter whose wait has ended in the queue until admission has seen it, so that it is
// not answered Timeout when there is room for it. That is how a wait of 0 gets its one attempt.
func (q *sequencer) postponeTimeout(w *waiter) {
	w.overdue = true
	w.waitEnd = never
	heap.Fix(&q.waits, w.heapPos)
	w.key.overdue++
	w.key.overdueList = append(w.key.overdueList, w)
}

// mustTimeOut reports whether w must be answered Timeout if it does not fit now. It is not while a release that
// arrived before it is unresolved: a client may pipeline a release and an attempt.
func (w *waiter) mustTimeOut() bool { return w.overdue && w.endsBefore <= w.key.endsResolved }

// noteEnding records an operation of the entry being closed that may make room on k.
func (q *sequencer) noteEnding(k *keyState, op *fsm.Op) {
	if k.n > 0 {
		q.listForAdmission(k)
		q.admission.ending[k] = append(q.admission.ending[k], op)
	}
}

// admit decides the listed keys, until the entry has no space for more grants. closing has the entry's
// other operations.
func (q *sequencer) admit(closing []fsm.Op) {
	a := &q.admission
	a.closing = closing
	n := 0
	for ; n < len(a.keys) && !q.admissionFull(); n++ {
		k := a.keys[n]
		k.listed = false
		if q.admitHead(k) { // otherwise it is listed again when its grants are resolved
			q.settleUnadmitted(k)
			q.evictKey(k)
		}
	}
	a.keys = shift(a.keys, n)
	a.closing = nil
	a.endedBy = nil
	clear(a.ending)
}

// admissionFull reports whether the entry's grants have reached the limits of a batch.
func (q *sequencer) admissionFull() bool {
	return len(q.admission.ops) >= q.cfg.MaxBatchOps || q.admission.size >= maxEntryBytes
}

// admitHead grants the waiters at the head of k's queue that fit. It returns false if some of them must be
// left for a later entry.
func (q *sequencer) admitHead(k *keyState) bool {
	if k.n == 0 {
		return true
	}
	holders, ended := q.holdersAfter(k, q.admission.ending[k])
	for w := k.head; w != nil; w = k.head {
		if !holders.Admits(w.limit) || q.awaitsReturningWaiters(w) {
			if !w.mustTimeOut() {
				return true
			}
			q.dequeue(w) // the waiters behind it may fit
			q.timeOut(w.sess, w.owner, k.key)
			continue
		}
		if q.admissionFull() {
			return false
		}
		q.dequeue(w)
		switch op := w.grantOp(); {
		case q.atGrantQuota(w):
			q.busyAcquire(w.sess, w.owner, k.key, limitQuotaGrants)
		case holders.Len() >= q.cfg.MaxHoldersPerKey:
			q.busyAcquire(w.sess, w.owner, k.key, limitHoldersPerKey)
		case ended == 0 && q.table.Len()+q.grants >= q.cfg.MaxGrants:
			q.busyAcquire(w.sess, w.owner, k.key, limitGrants)
		case q.permits(w.sess, w.owner, &op): // a member or a quota may have changed while it waited
			q.startGrant(w, &op)
			if k.n > 0 { // spares an uncontended key an allocation
				holders.Add(w.limit)
				ended = max(ended-1, 0)
			}
		}
	}
	return true
}

// settleUnadmitted handles the acquires in k's queue that did not fit. Those whose wait has ended time out, and
// the tentative ones become waiters if the limits allow.
func (q *sequencer) settleUnadmitted(k *keyState) {
	for i := 0; i < len(k.overdueList); i++ { // dequeue may empty it
		if w := k.overdueList[i]; w.key == k && w.mustTimeOut() { // one that has left may have been reused
			q.dequeue(w)
			q.timeOut(w.sess, w.owner, k.key)
		}
	}
	k.overdueList = slices.DeleteFunc(k.overdueList, func(w *waiter) bool { return w.key != k || !w.overdue })
	var first *waiter
	for w, left := k.tail, k.tentative; left > 0; w = w.prev {
		if w.tentative {
			first = w
			left--
		}
	}
	head := k.head
	for w := first; w != nil; {
		next := w.next
		switch exceeded := q.waiterLimit(w.sess, k, w.waitEnd-w.readAt.mono, 0); {
		case !w.tentative || w.overdue:
		case exceeded != noLimit:
			q.dequeue(w)
			q.busyAcquire(w.sess, w.owner, k.key, exceeded)
		default:
			q.setTentative(w, false)
			q.stats.queued.Add(1)
		}
		w = next
	}
	if k.head != head {
		q.reconcileKey(k)
	}
}

// holdersAfter returns the holders of k once the given releases and expiries are applied, and how many
// those remove.
func (q *sequencer) holdersAfter(k *keyState, ending []*fsm.Op) (holders fsm.Occupancy, ended int) {
	if k.vacant && len(ending) == 0 {
		return holders, 0
	}
	// Read the occupancy first. A holder that an entry in flight removes meanwhile is then counted until
	// that entry is resolved, instead of being discounted twice.
	holders = q.table.OccupancyFor(k.key, q.clock.cluster, len(ending))
	q.eachRemoved(ending, func(g fsm.Grant) {
		holders.Remove(g.Limit)
		ended++
	})
	return holders, ended
}

// eachRemoved calls f for each grant that the given releases, breaks and expiries would remove from the table.
func (q *sequencer) eachRemoved(ending []*fsm.Op, f func(fsm.Grant)) {
	if len(ending) == 0 {
		return
	}
	gone := make(map[uint64]bool, len(ending))
	for _, op := range ending {
		g, ok := q.table.LookupToken(op.Key, op.Token)
		if !ok || gone[op.Token] {
			continue
		}
		active := g.Deadline > q.clock.cluster
		switch op.Kind {
		case fsm.KindExpire:
			ok = !active
		case fsm.KindRelease:
			ok = active && !g.Released && g.BelongsTo(op.Identity)
		case fsm.KindBreak:
			ok = active
		}
		// After a delayed release, no other release of that token frees its slot.
		gone[op.Token] = ok
		if ok && op.Delay == 0 {
			f(g)
		}
	}
}

// startGrant adds the grant for w to the entry that is being closed, and counts it until endGrant.
func (q *sequencer) startGrant(w *waiter, op *fsm.Op) {
	a := &q.admission
	a.ops = append(a.ops, *op)
	a.recs = append(a.recs, record{kind: fsm.KindGrant, key: w.key, wait: w})
	a.size += encodedSize(op)
	w.unmatchedCancels = w.sess.unmatchedCancels
	w.key.granting++
	w.key.vacant = false
	q.grants++
	w.account.addGranting(1)
	q.reserve(w, 1)
}

func (q *sequencer) endGrant(w *waiter) {
	w.key.granting--
	q.grants--
	w.account.addGranting(-1)
	q.reserve(w, -1)
}

func (w *waiter) grantOp() fsm.Op {
	return fsm.Op{
		Kind: fsm.KindGrant, Key: w.key.key, Owner: w.owner, Lease: w.lease, Limit: w.limit, Value: w.value,
		Label: *w.sess.label.Load(), Addr: w.sess.addr, Identity: w.sess.identity,
	}
}

// reset drops the grants of the entry that was just proposed.
func (a *admission) reset() {
	a.ops = shift(a.ops, len(a.ops))
	a.recs = shift(a.recs, len(a.recs))
	a.size = 0
}
