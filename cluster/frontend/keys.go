package frontend

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// waiter is one acquire from its arrival to its answer, or a holders request that waits. The package documentation
// has the states of an acquire.
type waiter struct {
	sess    *session
	key     *keyState // nil for a holders request
	watch   *watch    // nil for an acquire
	account *account  // of its identity; may be nil
	owner   uint64
	lease   time.Duration
	value   string
	limit   uint32
	bytes   int32   // the memory that it reserves
	reply   wire.Op // the reply that reports its grant

	scheduled bool // it is a run request; see runs.go
	call      call // of a run request

	// tentative is set until admission has seen whether the acquire has to wait at all. Until then it counts
	// as a pending operation, not as a waiter.
	tentative   bool
	overdue     bool // its wait has ended, but admission has yet to see it; see postponeTimeout
	awaitsBusy  bool // a grant pause has cut its wait short; see delayBusy
	inSkipIndex bool // it is in keyState.skipIndex

	endsBefore uint64 // keyState.ends when it arrived
	readAt     timestamp
	waitEnd    time.Duration // monotonic: when the wait times out; readAt for wait=0

	// A key's queue is sorted by since, and then by arrival.
	since   time.Duration // monotonic: when the caller began to wait
	arrival uint64

	enqueuedAt time.Duration // monotonic: when it last entered the key's queue
	queued     time.Duration // total time spent in that queue; updated on leaving it

	unmatchedCancels uint32 // session.unmatchedCancels when its grant was built

	list                 *waitList
	next, prev           *waiter // in list
	heapPos              int     // in the wait heap
	sessionPos           int     // in sessionWaiters.all
	nextOwner, prevOwner *waiter // in sessionWaiters.byOwner
}

// isWatcher reports whether w is a holders request, and not an acquire.
func (w *waiter) isWatcher() bool { return w.watch != nil }

// before reports whether w belongs ahead of other in a key's queue.
func (w *waiter) before(other *waiter) bool {
	return w.since < other.since || (w.since == other.since && w.arrival < other.arrival)
}

// keyState is what the sequencer knows about a key in addition to the table: its queue, and which of its
// operations are unresolved. The holders are in the table.
type keyState struct {
	key    string
	cached bool // the state is in the keyCache

	waitList
	tentative, overdue int       // acquires in the queue with that flag
	overdueList        []*waiter // the overdue ones, and some that have left the queue since
	skipIndex          []*waiter // a sparse, ordered sample of the queue; see findPredecessor

	listed    bool // in termState.listedKeys; never while granting
	granting  int  // grants in flight
	successes int  // unresolved reports of success
	vacant    bool // the table had no holder, and no grant has been proposed since; saves admission a second lookup
	// ends counts the releases, breaks and expiries built so far, and endsResolved those that are resolved.
	ends, endsResolved uint64
}

// undecided reports whether admission has yet to check if the head of the queue fits.
func (k *keyState) undecided() bool { return k.listed || k.granting > 0 }

// waiters returns the number of acquires that wait for a holder.
func (k *keyState) waiters() int { return k.n - k.tentative }

// idle reports whether the state holds nothing that the sequencer needs.
func (k *keyState) idle() bool { return k.n == 0 && !k.undecided() && k.endsResolved == k.ends }

// waitList is a doubly linked list of waiters.
type waitList struct {
	head, tail *waiter
	n          int
}

// insertAfter inserts w behind prev, or at the head if prev is nil.
func (l *waitList) insertAfter(prev, w *waiter) {
	w.list = l
	w.prev = prev
	if prev != nil {
		w.next = prev.next
		prev.next = w
	} else {
		w.next = l.head
		l.head = w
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

	w.list = nil
	w.next = nil
	w.prev = nil
	l.n--
}

// waitHeap orders waiters by the end of their wait (container/heap).
type waitHeap []*waiter

func (h waitHeap) Len() int           { return len(h) }
func (h waitHeap) Less(i, j int) bool { return h[i].waitEnd < h[j].waitEnd }
func (h waitHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapPos = i
	h[j].heapPos = j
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

// Most requests are for a recently used key: a release follows its acquire, and the next acquire follows
// the release. The sequencer therefore caches the newest key states even when they are idle, so that
// such requests allocate nothing.

// keyCacheSize is the number of cached states, about 3 MB with the longest keys.
const keyCacheSize = 4096

// keyCache is a FIFO ring of the most recently created key states.
type keyCache struct {
	ring   []*keyState
	oldest int
}

// add caches k and returns the state that it displaces, if any.
func (c *keyCache) add(k *keyState) (evicted *keyState) {
	evicted = c.ring[c.oldest]
	c.ring[c.oldest] = k
	c.oldest = (c.oldest + 1) % len(c.ring)

	k.cached = true
	if evicted != nil {
		evicted.cached = false
	}
	return evicted
}

// intern returns key as a string that may be retained, without allocating if the key has a state.
func (q *sequencer) intern(key []byte) string {
	if k := q.keys[string(key)]; k != nil {
		return k.key
	}
	return string(key)
}

// stateFor returns the key's state, creating it if necessary.
func (q *sequencer) stateFor(key string) *keyState {
	k := q.keys[key]
	if k == nil {
		k = &keyState{key: key}
		q.keys[key] = k
		if evicted := q.keyCache.add(k); evicted != nil {
			q.evictKey(evicted)
		}
	}
	return k
}

// evictKey deletes k if it is idle and not cached. k may already have been evicted and replaced by a new
// state for the same key.
func (q *sequencer) evictKey(k *keyState) {
	if k.idle() && !k.cached && q.keys[k.key] == k {
		delete(q.keys, k.key)
	}
}
