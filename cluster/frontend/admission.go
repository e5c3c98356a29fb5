package frontend

import (
	"container/heap"
	"math"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// A single predicted holder cannot describe a key with several holders, and a prediction for a busy
// semaphore could never be corrected, because something is always in flight. For such a key, and for every
// extended grant, the sequencer decides at the last moment instead: when it closes an entry, it takes the
// key's holders from the table, discounts those that the entry removes, and appends grants for the waiters
// at the head of the queue that then fit.
//
// Admission waits while the key has grants in flight, because the table may or may not include them yet.
// Other operations in flight can only make room, and the key is examined again when they are resolved.

// never is the waitEnd of a waiter that no timer answers.
const never = time.Duration(math.MaxInt64)

// admission is the sequencer's state for this file.
type admission struct {
	keys  []*keyState // undecided keys without grants in flight, in FIFO order
	total uint64      // keys ever appended
	// The grants for the entry that is being closed.
	ops  []fsm.Op
	recs []record
	size int
	// ending holds the operations of that entry that may remove a holder, by undecided key.
	ending map[*keyState][]*fsm.Op
}

// examine makes k undecided: the head of its queue may fit.
func (q *sequencer) examine(k *keyState) {
	k.holder, k.undecided = unpredicted, true
	if k.granting == 0 && !k.listed {
		k.listed = true
		q.admission.keys = append(q.admission.keys, k)
		q.admission.total++
	}
}

// postponeTimeout keeps a waiter whose wait has ended in the queue of its undecided key, so that it is not
// answered Timeout when there is room for it. That is how a wait of 0 gets its one attempt.
func (q *sequencer) postponeTimeout(w *waiter) {
	w.overdue, w.waitEnd = true, never
	heap.Fix(&q.waits, w.heapPos)
	w.key.overdue++
}

// noteEnding records an operation of the entry being closed that may make room on its key.
func (q *sequencer) noteEnding(op *fsm.Op, r *record) {
	if k := q.recordState(r); k != nil && k.holder == unpredicted && k.n > 0 {
		q.examine(k)
		q.admission.ending[k] = append(q.admission.ending[k], op)
	}
}

// admit decides the undecided keys, until the entry has no space for more grants.
func (q *sequencer) admit() {
	a := &q.admission
	for len(a.keys) > 0 && !q.admissionFull() {
		k := a.keys[0]
		a.keys, k.listed = shift(a.keys, 1), false
		if !q.admitHead(k) {
			continue // it stays undecided, and is listed again when its grants are resolved
		}
		k.undecided = false
		for w := k.head; k.overdue > 0; {
			next := w.next
			if w.overdue {
				q.dequeue(w)
				q.failAcquire(w.sess, w.owner, wire.OpTimeout)
			}
			w = next
		}
		for w := k.tail; w != nil && w.tentative; w = w.prev {
			w.tentative = false
			q.stats.queued.Add(1)
		}
		q.evictKey(k)
	}
	clear(a.ending)
}

// admissionFull reports whether the entry's admitted grants have reached the limits of a batch.
func (q *sequencer) admissionFull() bool {
	return len(q.admission.ops) >= q.cfg.MaxBatchOps || q.admission.size >= maxEntryBytes
}

// admitHead grants the waiters at the head of k's queue that fit. It returns false if some of them must be
// left for a later entry.
func (q *sequencer) admitHead(k *keyState) bool {
	if k.n == 0 {
		return true
	}
	a := &q.admission
	holders, ended := q.holdersAfter(k, a.ending[k])
	for w := k.head; w != nil; w = k.head {
		if !holders.Admits(w.limit) || q.awaitsOthers(w) {
			if !w.overdue {
				return true
			}
			q.dequeue(w) // the waiters behind it may fit
			q.failAcquire(w.sess, w.owner, wire.OpTimeout)
			continue
		}
		if q.admissionFull() {
			return false
		}
		q.dequeue(w)
		switch op := w.grantOp(); {
		case holders.Len() >= q.cfg.MaxHoldersPerKey, ended == 0 && q.table.Len()+q.grants >= q.cfg.MaxGrants:
			q.failAcquire(w.sess, w.owner, wire.OpBusy)
		case q.permits(w.sess, w.owner, &op): // a member may have changed while it waited
			holders.Add(w.limit)
			ended = max(ended-1, 0)
			q.startGrant(w)
			k.inflight++
			a.ops, a.recs = append(a.ops, op), append(a.recs, record{kind: fsm.KindGrant, key: k, wait: w})
			a.size += encodedSize(&op)
		}
	}
	return true
}

// holdersAfter returns the holders of k once the given releases and expiries are applied, and how many
// those remove.
func (q *sequencer) holdersAfter(k *keyState, ending []*fsm.Op) (holders fsm.Occupancy, ended int) {
	// Read the occupancy first. A holder that an entry in flight removes meanwhile is then counted until
	// that entry is resolved, instead of being discounted twice.
	holders = q.table.Occupancy(k.key, q.clock.cluster)
	gone := make(map[uint64]bool, len(ending))
	for _, op := range ending {
		g, ok := q.table.LookupToken(k.key, op.Token)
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
		if gone[op.Token] = ok; ok && op.Delay == 0 {
			holders.Remove(g.Limit)
			ended++
		}
	}
	return holders, ended
}

// reset drops the grants of the entry that was just proposed.
func (a *admission) reset() {
	a.ops, a.recs, a.size = shift(a.ops, len(a.ops)), shift(a.recs, len(a.recs)), 0
}
