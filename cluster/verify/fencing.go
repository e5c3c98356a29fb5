package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
)

// Resource simulates storage that is protected by fencing tokens: it rejects a write whose token is
// lower than the highest it has seen for the key. It is safe for concurrent use.
type Resource struct {
	mu      sync.Mutex
	highest map[string]uint64
}

// Write reports whether a write with this token is accepted.
func (r *Resource) Write(key string, token uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if token < r.highest[key] {
		return false
	}
	if r.highest == nil {
		r.highest = map[string]uint64{}
	}
	r.highest[key] = token
	return true
}

// Fenced checks the writes to a Resource. No write may be accepted after one with a higher token,
// rejected without such a write, or rejected while its client considered the lease valid. The last check
// shows that fencing stops stale holders and never the current one.
func Fenced(h *History) (found []Violation) {
	beliefs := map[uint64][]Belief{}
	for _, b := range Beliefs(h) {
		beliefs[b.Token] = append(beliefs[b.Token], b)
	}
	for key, ops := range h.byKey() {
		writes := slices.DeleteFunc(ops, func(o *Op) bool { return o.Kind != Write })
		byReturn := slices.Clone(writes)
		slices.SortStableFunc(byReturn, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
		var before, called uint64 // highest token accepted before, and sent before, the current write
		next := 0
		for i, w := range writes {
			for ; next < len(byReturn) && byReturn[next].Return < w.Call; next++ {
				if byReturn[next].Result == Accepted {
					before = max(before, byReturn[next].Token)
				}
			}
			if w.Result == Accepted && w.Token < before {
				found = append(found, Violation{"fenced", key, fmt.Sprintf("%v, after one with token %d", w, before)})
			}
			called = max(called, w.Token)
			if w.Result != TurnedAway {
				continue
			}
			for _, o := range writes[i+1:] { // concurrent writes
				if o.Call > w.Return {
					break
				}
				called = max(called, o.Token)
			}
			if called <= w.Token {
				found = append(found, Violation{"fenced", key, fmt.Sprintf("%v, but no write had a higher token", w)})
			}
			for _, b := range beliefs[w.Token] {
				if b.From <= w.Call && w.Return <= b.To {
					found = append(found, Violation{"fenced", key, fmt.Sprintf("%v, whose lease was considered valid from %v to %v", w, b.From, b.To)})
				}
			}
		}
	}
	return found
}
