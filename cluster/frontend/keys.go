package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// granting is the placeholder for a holder's token while its grant is proposed but not yet applied. No
// real token has this value, because tokens stay below 2^53.
const granting = ^uint64(0)

// waiter is one acquire from its arrival to its answer.
type waiter struct {
	sess    *session
	key     *keyState
	owner   uint64
	lease   uint8
	readAt  timestamp
	waitEnd time.Duration // monotonic: when the wait times out; readAt for wait=0

	enqueuedAt time.Duration // monotonic: when it last entered the key's queue
	queued     time.Duration // total time spent in that queue; updated on leaving it

	unmatchedCancels uint32 // session.unmatchedCancels when its grant was built

	next, prev *waiter // the key's queue
	// The session's queued acquires with this owner, the newest first.
	nextOwner, prevOwner *waiter
	heapPos              int // in the wait heap
}

// keyState is what the sequencer knows about a key in addition to the table. It is meaningful only while
// the key has waiters or operations in flight. For an idle key the table is authoritative.
type keyState struct {
	key      string
	cached   bool // the state is in the keyCache
	inflight int  // unresolved operations, except those with a stale token
	// holder predicts the key's holder once those operations are applied: a token, 0 for free, or
	// granting. The table decides; a wrong prediction only costs an extra log entry.
	holder     uint64
	head, tail *waiter
	n          int

	applied tableState // the table's state after the latest resolved operation
}

// tableState is a key's state in the table, as far as an operation's outcome reveals it.
type tableState struct {
	known    bool
	token    uint64        // 0 = no grant
	deadline time.Duration // cluster time
}

func tableStateAfter(o fsm.Outcome) tableState {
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

func (k *keyState) pushBack(w *waiter) {
	w.prev, w.next = k.tail, nil
	if k.tail != nil {
		k.tail.next = w
	} else {
		k.head = w
	}
	k.tail = w
	k.n++
}

func (k *keyState) pushFront(w *waiter) {
	w.prev, w.next = nil, k.head
	if k.head != nil {
		k.head.prev = w
	} else {
		k.tail = w
	}
	k.head = w
	k.n++
}

func (k *keyState) unlink(w *waiter) {
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		k.head = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	} else {
		k.tail = w.prev
	}
	w.next, w.prev = nil, nil
	k.n--
}

// waitHeap orders queued acquires by the end of their wait (container/heap).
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
