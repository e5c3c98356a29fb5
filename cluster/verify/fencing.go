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
	highest map[place]watermark
}

type place struct {
	key  string
	slot uint32
}

// watermark holds the highest token of any access, and of a write.
type watermark struct{ all, writes uint64 }

// rival returns the highest token of an access that conflicts with the given kind.
func (w watermark) rival(kind Kind) uint64 {
	if kind == Read {
		return w.writes
	}
	return w.all
}

func (w watermark) with(kind Kind, token uint64) watermark {
	if w.all = max(w.all, token); kind == Write {
		w.writes = max(w.writes, token)
	}
	return w
}

// Write reports whether a write with the token of an exclusive lock is accepted.
func (r *Resource) Write(key string, token uint64) bool { return r.access(Write, place{key, 0}, token) }

// WriteSlot reports whether a write with the token of a semaphore's slot is accepted.
func (r *Resource) WriteSlot(key string, slot uint32, token uint64) bool {
	return r.access(Write, place{key, slot}, token)
}

// Read reports whether a read with the token of a read lock is accepted.
func (r *Resource) Read(key string, token uint64) bool { return r.access(Read, place{key, 0}, token) }

func (r *Resource) access(kind Kind, at place, token uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if token < r.highest[at].rival(kind) {
		return false
	}
	if r.highest == nil {
		r.highest = map[place]watermark{}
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
	places := map[place][]*Op{}
	for key, ops := range h.byKey() {
		for _, op := range ops {
			if at := (place{key, op.Slot}); op.Kind == Write || op.Kind == Read {
				places[at] = append(places[at], op)
			}
		}
	}
	for _, accesses := range places {
		found = append(found, fenced(accesses, beliefs)...)
	}
	return found
}

// fenced checks the accesses to one place, given in call order.
func fenced(accesses []*Op, beliefs map[uint64][]Belief) (found []Violation) {
	byReturn := slices.Clone(accesses)
	slices.SortStableFunc(byReturn, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	var before, called watermark // accepted before, and sent before, the current access
	for i, a := range accesses {
		for ; len(byReturn) > 0 && byReturn[0].Return < a.Call; byReturn = byReturn[1:] {
			if o := byReturn[0]; o.Result == Accepted {
				before = before.with(o.Kind, o.Token)
			}
		}
		if a.Result == Accepted && a.Token < before.rival(a.Kind) {
			found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, after an access with token %d", a, before.rival(a.Kind))})
		}
		called = called.with(a.Kind, a.Token)
		if a.Result != TurnedAway {
			continue
		}
		possible := called
		for _, o := range accesses[i+1:] { // concurrent accesses
			if o.Call > a.Return {
				break
			}
			possible = possible.with(o.Kind, o.Token)
		}
		if possible.rival(a.Kind) <= a.Token {
			found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, but no conflicting access had a higher token", a)})
		}
		for _, b := range beliefs[a.Token] {
			if b.From <= a.Call && a.Return <= b.To {
				found = append(found, Violation{"fenced", a.Key, fmt.Sprintf("%v, whose lease was considered valid from %v to %v", a, b.From, b.To)})
			}
		}
	}
	return found
}
