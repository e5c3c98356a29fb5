package frontend

import (
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// acquire grants, queues or rejects an acquire, as specified in wire/PROTOCOL.md.
func (q *sequencer) acquire(s *session, r *request, key string) {
	if s.closed { // the session's close was handled before this request
		s.releaseSlots(1)
		return
	}
	if !q.mayAcquire(s, key) {
		q.replyRevoked(s, r.owner, key)
		return
	}
	extended := false
	if r.op == wire.OpAcquireExt {
		op := fsm.Op{Kind: fsm.KindGrant, Lease: r.lease, Limit: r.limit, Value: r.value}
		if extended = op.Extended(); !q.permits(s, r.owner, &op) {
			return
		}
	}
	q.stats.acquires.Add(1)
	k := q.stateFor(key)
	free := k.holder == 0 && k.n == 0
	mayFit := free || k.holder == unpredicted && (k.n == 0 || k.undecided)
	switch {
	case !mayFit && r.wait == 0:
		q.failAcquire(s, r.owner, wire.OpTimeout)
	case free && (len(q.ops)+len(q.admission.keys) >= q.cfg.MaxQueue || q.table.Len()+q.grants >= q.cfg.MaxGrants),
		!free && (k.n >= q.cfg.MaxWaitersPerKey || q.queuedAcquires() >= q.cfg.MaxWaiters),
		!free && q.blocksSession(s, r.wait),
		r.value != "" && q.table.ValueBytes()+q.valueBytes+len(r.value) > q.cfg.MaxValueBytes:
		q.failAcquire(s, r.owner, wire.OpBusy)
		q.reconcileKey(k)
	case free && !extended && r.waited == 0:
		q.grant(q.newWaiter(s, r, k, false), false)
	default:
		w := q.newWaiter(s, r, k, extended)
		q.enqueue(w, false)
		if w.tentative = mayFit; mayFit {
			q.linger.opArrived(q.mono)
		} else {
			q.stats.queued.Add(1)
		}
		if free {
			q.grantHead(k, false)
		} else if k.head == w && k.holder == unpredicted {
			q.examine(k)
		}
	}
}

// grant adds a grant for w to the pending batch. w must not be in a wait queue.
func (q *sequencer) grant(w *waiter, joined bool) {
	w.key.holder = granting
	q.startGrant(w)
	q.add(w.grantOp(), record{key: w.key, wait: w, joined: joined})
}

// grantHead passes a key that is free, or about to be, to the head of its queue. If joined is set, the
// grant goes into the same entry as the operation that frees the key.
func (q *sequencer) grantHead(k *keyState, joined bool) {
	w := k.head
	if w.extended || q.awaitsOthers(w) {
		q.examine(k)
		return
	}
	q.dequeue(w)
	q.grant(w, joined)
}

// freed runs after an operation that removes a holder of k has been added to the batch.
func (q *sequencer) freed(k *keyState) {
	q.noteHandoff(k.key)
	if k.holder == unpredicted {
		return // see noteEnding
	}
	k.holder = 0
	if k.n > 0 {
		q.grantHead(k, true)
	}
}

// startGrant counts a grant for w as unresolved, until endGrant.
func (q *sequencer) startGrant(w *waiter) {
	w.unmatchedCancels = w.sess.unmatchedCancels
	w.key.granting++
	q.grants++
	q.valueBytes += len(w.value)
}

func (q *sequencer) endGrant(w *waiter) {
	w.key.granting--
	q.grants--
	q.valueBytes -= len(w.value)
}

func (w *waiter) grantOp() fsm.Op {
	return fsm.Op{
		Kind: fsm.KindGrant, Key: w.key.key, Owner: w.owner, Lease: w.lease, Limit: w.limit, Value: w.value,
		Label: *w.sess.label.Load(), Addr: w.sess.addr, Identity: w.sess.identity,
	}
}
