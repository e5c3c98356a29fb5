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
// The key is listed again when they are resolved, and when any operation that may make room is.

// never is the waitEnd of a waiter that no timer answers.
const never = time.Duration(math.MaxInt64)

// admission is the sequencer's state for deciding grants.
type admission struct {
	total uint64 // keys ever appended to termState.listedKeys

	// The grants for the entry that is being closed.
	ops  []fsm.Op
	recs []record
	size int // their encoded size

	// ending holds the operations of that entry that may remove a holder, by key with waiters.
	ending  map[*keyState][]*fsm.Op
	closing []fsm.Op       // all operations of that entry but its grants
	endedBy map[string]int // caches sequencer.endedBy for that entry
}

// mayHaveRoom reports whether admission might grant k to a waiter with this limit: it fits now, or an
// unresolved operation may remove a holder. k must have no grant in flight.
func (q *sequencer) mayHaveRoom(k *keyState, limit uint32) bool {
	if k.endsResolved < k.ends {
		return true
	}

	holders := q.table.Occupancy(k.key, q.clock.cluster, 0)
	k.vacant = holders.Len() == 0
	return holders.Admits(limit)
}

// listForAdmission has the next entry decide k. A key with grants in flight is left to reconcileKey, which runs when
// they are resolved.
func (q *sequencer) listForAdmission(k *keyState) {
	if !k.undecided() {
		k.listed = true
		q.listedKeys = append(q.listedKeys, k)
		q.admission.total++
	}
}

// reconcileKey lists k for admission if its queue needs a decision, and drops its state if that is idle. It runs after
// an operation on k has been resolved, or the head of its queue has changed.
func (q *sequencer) reconcileKey(k *keyState) {
	if k.n > 0 && !k.undecided() {
		// Only admission settles tentative and overdue acquires, so they need it even if the key is full.
		unsettled := k.overdue+k.tentative > 0
		if unsettled || q.mayHaveRoom(k, k.head.limit) {
			q.listForAdmission(k)
		}
	}
	q.evictKey(k)
}

// awaitsAdmission reports whether the next decision about its key may grant w.
func (w *waiter) awaitsAdmission() bool {
	if w.limit > 1 {
		return w.key.undecided()
	}

	// An exclusive acquire cannot fit beside a grant in flight. It can fit at the head, or if it is tentative, because
	// admission may refuse all that are ahead of it.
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

// mustTimeOut reports whether w must be answered Timeout if it does not fit now. An overdue acquire still waits for
// the releases that arrived before it, because a client may pipeline a release and a try-lock.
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

	decided := 0
	for ; decided < len(q.listedKeys) && !q.admissionFull(); decided++ {
		k := q.listedKeys[decided]
		k.listed = false
		// If the entry fills up within k's queue, k is listed again when this entry's grants for it are resolved.
		if q.admitHead(k) {
			q.settleUnadmitted(k)
			q.evictKey(k)
		}
	}

	q.listedKeys = shift(q.listedKeys, decided)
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

	// A grant that takes one of the freed slots does not grow the table, so MaxGrants does not apply to it.
	holders, freed := q.holdersAfter(k, q.admission.ending[k])
	if k.successes > 0 { // the marker takes the place of its run
		freed = 0
	}
	for w := k.head; w != nil; w = k.head {
		blocked := !holders.Admits(w.limit) || q.awaitsReturningWaiters(w) || q.grantPause.active() || q.awaitsMarker(w)
		if blocked {
			if !w.mustTimeOut() {
				return true // the queue is FIFO, so no later waiter may pass w
			}
			q.dequeue(w) // the waiters behind it may fit
			q.timeOut(w)
			continue
		}
		if q.admissionFull() {
			return false
		}

		q.dequeue(w)
		op := w.grantOp()
		switch {
		case q.answerByMarker(w.sess, w.owner, k.key, w.call):
		case q.atGrantQuota(w):
			q.busyAcquire(w.sess, w.owner, k.key, limitQuotaGrants)
		case holders.Len() >= q.cfg.MaxHoldersPerKey:
			q.busyAcquire(w.sess, w.owner, k.key, limitHoldersPerKey)
		case freed == 0 && q.table.Len()+q.grants >= q.cfg.MaxGrants:
			q.busyAcquire(w.sess, w.owner, k.key, limitGrants)
		case q.permits(w.sess, w.owner, &op): // checked again: the quota may have changed while it waited
			q.startGrant(w, &op)
			if k.n > 0 { // only further waiters need the new count, and Add allocates
				holders.Add(w.limit)
				freed = max(freed-1, 0)
			}
		}
	}
	return true
}

// settleUnadmitted handles the acquires in k's queue that did not fit. Those whose wait has ended time out, and
// the tentative ones become waiters if the limits allow.
func (q *sequencer) settleUnadmitted(k *keyState) {
	// The length is read in each iteration, because dequeue empties the list with the last overdue acquire.
	for i := 0; i < len(k.overdueList); i++ {
		w := k.overdueList[i]
		if w.key == k && w.mustTimeOut() { // a waiter that has left the queue may have been reused for another key
			q.dequeue(w)
			q.timeOut(w)
		}
	}
	k.overdueList = slices.DeleteFunc(k.overdueList, func(w *waiter) bool { return w.key != k || !w.overdue })

	// Tentative acquires are recent arrivals, so searching from the tail avoids a walk of a long queue.
	var firstTentative *waiter
	for w, left := k.tail, k.tentative; left > 0; w = w.prev {
		if w.tentative {
			firstTentative = w
			left--
		}
	}

	// Settle them in queue order, so that a limit refuses the last ones.
	oldHead := k.head
	for w := firstTentative; w != nil; {
		next := w.next // dequeue clears it
		exceeded := q.waiterLimit(w.sess, k, w.waitEnd-w.readAt.mono, 0)
		switch {
		case !w.tentative: // it is a waiter already
		case w.overdue: // it stays tentative until the releases that arrived before it are resolved
		case exceeded != noLimit:
			q.dequeue(w)
			q.busyAcquire(w.sess, w.owner, k.key, exceeded)
		default:
			q.setTentative(w, false)
			q.stats.queued.Add(1)
		}
		w = next
	}
	if k.head != oldHead { // the new head may fit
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
	holders = q.table.Occupancy(k.key, q.clock.cluster, len(ending))
	q.eachRemoved(ending, func(g fsm.Grant) {
		holders.Remove(g.Limit)
		ended++
	})
	return holders, ended
}

// eachRemoved calls f for each grant that the given releases, breaks and expiries would remove from the table. It
// predicts the rules of fsm.Table.Apply.
func (q *sequencer) eachRemoved(ending []*fsm.Op, f func(fsm.Grant)) {
	if len(ending) == 0 {
		return
	}

	ended := make(map[uint64]bool, len(ending)) // by token: an earlier operation of this entry takes effect
	for _, op := range ending {
		g, found := q.table.LookupToken(op.Key, op.Token)
		if !found || ended[op.Token] {
			continue
		}

		active := g.Deadline > q.clock.cluster
		takesEffect := true
		switch op.Kind {
		case fsm.KindExpire:
			takesEffect = !active
		case fsm.KindRelease:
			takesEffect = active && !g.Released && g.BelongsTo(op.Identity)
		case fsm.KindBreak:
			takesEffect = active
		}

		// A delayed release keeps its slot, and no later release of that token frees it.
		ended[op.Token] = takesEffect
		if takesEffect && op.Delay == 0 {
			f(g)
		}
	}
}

// startGrant adds the grant for w to the entry that is being closed, and counts it until endGrant.
func (q *sequencer) startGrant(w *waiter, op *fsm.Op) {
	a := &q.admission
	if w.scheduled {
		a.ops = append(a.ops, fsm.RunNote())
		a.recs = append(a.recs, record{kind: auditNoteKind})
	}
	a.ops = append(a.ops, *op)
	a.recs = append(a.recs, record{kind: fsm.KindGrant, key: w.key, wait: w})
	a.size += encodedSize(op)

	// A cancel cannot find w while it is in no queue. If the grant fails, requeue compares this count.
	w.unmatchedCancels = w.sess.unmatchedCancels

	w.key.granting++
	w.key.vacant = false
	q.grants++
	w.account.addGranting(1)
	q.reserve(w, 1)
}

// endGrant reverses the counts of startGrant once the entry is resolved, whatever its outcome.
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
