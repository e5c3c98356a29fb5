package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
)

// Resource simulates storage that is protected by fencing tokens. It rejects a write whose token is lower
// than the highest it has seen, and a read whose token is lower than the highest writer's. Each slot of a
// key is fenced separately; exclusive and read/write locks use slot 0. It is safe for concurrent use.
type Resource struct {
	mu      sync.Mutex
	highest map[keySlot]watermark
}

// keySlot is the unit that a Resource fences.
type keySlot struct {
	key  string
	slot uint32
}

// watermark holds the highest token of any access, and of a write.
type watermark struct{ all, writes uint64 }

// highestConflicting returns the highest token of an access that conflicts with the given kind.
func (w watermark) highestConflicting(kind Kind) uint64 {
	if kind == Read {
		return w.writes
	}
	return w.all
}

func (w watermark) with(kind Kind, token uint64) watermark {
	w.all = max(w.all, token)
	if kind == Write {
		w.writes = max(w.writes, token)
	}
	return w
}

// Write reports whether a write with the token of an exclusive lock is accepted.
func (r *Resource) Write(key string, token uint64) bool {
	return r.access(Write, keySlot{key, 0}, token)
}

// WriteSlot reports whether a write with the token of a semaphore's slot is accepted.
func (r *Resource) WriteSlot(key string, slot uint32, token uint64) bool {
	return r.access(Write, keySlot{key, slot}, token)
}

// Read reports whether a read with the token of a read lock is accepted.
func (r *Resource) Read(key string, token uint64) bool { return r.access(Read, keySlot{key, 0}, token) }

func (r *Resource) access(kind Kind, at keySlot, token uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	if token < r.highest[at].highestConflicting(kind) {
		return false
	}

	if r.highest == nil {
		r.highest = map[keySlot]watermark{}
	}
	r.highest[at] = r.highest[at].with(kind, token)
	return true
}

// Fenced checks the accesses to a Resource. None may be accepted after a conflicting one with a higher
// token, rejected without such an access, or rejected while its client considered the lease valid. The
// last check shows that fencing stops stale holders and never a current one.
func Fenced(h *History) (found []Violation) {
	beliefs := map[uint64][]Belief{}
	for _, b := range Beliefs(h) {
		beliefs[b.Token] = append(beliefs[b.Token], b)
	}

	bySlot := map[keySlot][]*Op{}
	for key, ops := range h.byKey() {
		for _, op := range ops {
			if op.Kind == Write || op.Kind == Read {
				at := keySlot{key, op.Slot}
				bySlot[at] = append(bySlot[at], op)
			}
		}
	}

	for _, accesses := range bySlot {
		found = append(found, fenced(accesses, beliefs)...)
	}
	return found
}

// fenced checks the accesses to one slot of a key, given in call order.
func fenced(accesses []*Op, beliefs map[uint64][]Belief) (found []Violation) {
	byReturn := slices.Clone(accesses)
	slices.SortStableFunc(byReturn, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })

	var accepted watermark // of the accesses that were accepted before the current one was sent
	var called watermark   // of the accesses sent so far, whatever their result
	for i, a := range accesses {
		for len(byReturn) > 0 && byReturn[0].Return < a.Call {
			if o := byReturn[0]; o.Result == Accepted {
				accepted = accepted.with(o.Kind, o.Token)
			}
			byReturn = byReturn[1:]
		}
		highest := accepted.highestConflicting(a.Kind)
		if a.Result == Accepted && a.Token < highest {
			found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, after an access with token %d", a, highest)})
		}

		called = called.with(a.Kind, a.Token)
		if a.Result != TurnedAway {
			continue
		}

		// Any access that was sent before this one returned may have reached the resource first.
		possible := called
		for _, o := range accesses[i+1:] { // concurrent accesses
			if o.Call > a.Return {
				break
			}
			possible = possible.with(o.Kind, o.Token)
		}
		if possible.highestConflicting(a.Kind) <= a.Token {
			found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, but no conflicting access had a higher token", a)})
		}

		for _, b := range beliefs[a.Token] {
			leaseValidThroughout := b.From <= a.Call && a.Return <= b.To
			if leaseValidThroughout {
				found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, whose lease was considered valid from %v to %v", a, b.From, b.To)})
			}
		}
	}
	return found
}
