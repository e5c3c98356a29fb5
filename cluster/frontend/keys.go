package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// Placeholders for keyState.holder. No real token has these values, because tokens stay below 2^53.
const (
	granting    = ^uint64(0)   // the holder's grant is proposed but not yet applied
	unpredicted = granting - 1 // the key's grants are decided by admission (admission.go)
)

// waiter is one acquire from its arrival to its answer, or a holders request that waits.
type waiter struct {
	sess  *session
	key   *keyState // nil for a holders request
	watch *watch    // nil for an acquire
	owner uint64
	lease time.Duration
	value string
	limit uint32
	reply wire.Op // for a grant
	// extended is set if the grant is an extended operation.
	extended bool
	overdue  bool // see postponeTimeout
	// tentative is set until admission has seen whether the acquire has to wait at all.
	tentative bool
	readAt    timestamp
	waitEnd   time.Duration // monotonic: when the wait times out; readAt for wait=0

	// A key's queue is sorted by since, and then by arrival.
	since   time.Duration // monotonic: when the caller began to wait
	arrival uint64

	enqueuedAt time.Duration // monotonic: when it last entered the key's queue
	queued     time.Duration // total time spent in that queue; updated on leaving it

	unmatchedCancels uint32 // session.unmatchedCancels when its grant was built

	list       *waitList
	next, prev *waiter // in list
	// The session's waiters with this owner, the newest first.
	nextOwner, prevOwner *waiter
	heapPos              int // in the wait heap
}

// before reports whether w belongs ahead of other in a key's queue.
func (w *waiter) before(other *waiter) bool {
	return w.since < other.since || w.since == other.since && w.arrival < other.arrival
}

// keyState is what the sequencer knows about a key in addition to the table. It is meaningful only while
// the key has waiters or operations in flight. For an idle key the table is authoritative.
type keyState struct {
	key      string
	cached   bool // the state is in the keyCache
	inflight int  // unresolved operations, except those with a stale token
	granting int  // grants among them
	// holder predicts the key's holder once those operations are applied: a token, 0 for free, granting or
	// unpredicted. The table decides; a wrong prediction only costs an extra log entry.
	holder uint64
	waitList

	applied tableState // the table's state after the latest resolved operation

	undecided bool // admission has yet to check whether the head of the queue fits
	listed    bool // in admission.keys
	overdue   int  // waiters in the queue whose wait has ended; see postponeTimeout
}

// tableState is a key's state in the table, as far as an operation's outcome reveals it.
type tableState struct {
	known    bool
	token    uint64        // 0 = no grant
	deadline time.Duration // cluster time
}

func tableStateAfter(o fsm.Outcome) tableState {
	if o.Shared {
		return tableState{}
	}
	switch o.Code {
	case fsm.Granted, fsm.Kept, fsm.Held:
		return tableState{true, o.Token, o.Deadline}
	case fsm.Released, fsm.Expired:
		return tableState{known: true}
	}
	return tableState{}
}

// idle reports whether the key has no waiters and no operations in flight.
func (k *keyState) idle() bool { return k.inflight == 0 && k.n == 0 }

// waitList is a doubly linked list of waiters.
type waitList struct {
	head, tail *waiter
	n          int
}

// insertAfter inserts w behind prev, or at the head if prev is nil.
func (l *waitList) insertAfter(prev, w *waiter) {
	w.list, w.prev = l, prev
	if prev != nil {
		w.next, prev.next = prev.next, w
	} else {
		w.next, l.head = l.head, w
	}
	if w.next != nil {
		w.next.prev = w
	} else {
		l.tail = w
	}
	l.n++
}

func (l *waitList) unlink(w *waiter) {
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		l.head = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	} else {
		l.tail = w.prev
	}
	w.list, w.next, w.prev = nil, nil, nil
	l.n--
}

// waitHeap orders waiters by the end of their wait (container/heap).
type waitHeap []*waiter

func (h waitHeap) Len() int           { return len(h) }
func (h waitHeap) Less(i, j int) bool { return h[i].waitEnd < h[j].waitEnd }
func (h waitHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapPos, h[j].heapPos = i, j
}

func (h *waitHeap) Push(x any) {
	w := x.(*waiter)
	w.heapPos = len(*h)
	*h = append(*h, w)
}

func (h *waitHeap) Pop() any {
	old := *h
	w := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return w
}
