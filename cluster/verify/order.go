package verify

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Tokens checks that tokens are unique, and that a grant that certainly happened after another has the
// higher token, across all keys.
func Tokens(h *History) (found []Violation) {
	seen := map[uint64]*Op{}
	var all []placed
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Kind != Acquire || op.Result != Acquired {
			continue
		}
		if other := seen[op.Token]; other != nil {
			found = append(found, Violation{"tokens", op.Key, fmt.Sprintf("%v and %v have the same token", other, op)})
		}
		seen[op.Token] = op
		all = append(all, placed{op, op.Token})
	}
	for _, m := range misplaced(all) {
		found = append(found, Violation{"tokens", m.later.Key, fmt.Sprintf("%v was granted after %v", m.later.Op, m.earlier.Op)})
	}
	return found
}

// placed is an operation with its position in some order: its token, or the index of the entry that
// executed it.
type placed struct {
	*Op
	at uint64
}

// mismatch is a pair in which earlier returned before later can have been executed, although its
// position is not lower.
type mismatch struct{ earlier, later placed }

// misplaced compares each operation with the highest-placed one that returned before it, and returns the
// mismatches.
func misplaced(byStart []placed) (found []mismatch) {
	byReturn := slices.Clone(byStart)
	slices.SortFunc(byStart, func(a, b placed) int { return cmp.Compare(a.granted(), b.granted()) })
	slices.SortFunc(byReturn, func(a, b placed) int { return cmp.Compare(a.Return, b.Return) })
	var highest placed
	for _, p := range byStart {
		for len(byReturn) > 0 && byReturn[0].Return < p.granted() {
			if byReturn[0].at > highest.at {
				highest = byReturn[0]
			}
			byReturn = byReturn[1:]
		}
		if highest.at >= p.at {
			found = append(found, mismatch{highest, p})
		}
	}
	return found
}

// FIFO checks that if one acquire was queued before another on the same key was sent, and both were
// granted, the first was granted first. Leader changes need no exception: they empty the queue, and
// every attempt of an acquire is recorded as an operation of its own.
func FIFO(h *History) (found []Violation) {
	for key, ops := range h.byKey() {
		var first *grant // among the grants with higher tokens, the one known to be queued first
		for _, g := range slices.Backward(grants(ops)) {
			if first != nil && first.Queued < g.Call {
				found = append(found, Violation{"fifo", key, fmt.Sprintf("%v overtook %v, queued by %v", g, first, first.Queued)})
			}
			if g.Queued != 0 && (first == nil || g.Queued < first.Queued) {
				first = g
			}
		}
	}
	return found
}

// Belief is an interval in which a client considered its lease valid.
type Belief struct {
	Key      string
	Token    uint64
	From, To time.Duration
}

// Beliefs returns the intervals in which the history's clients considered a lease valid: from the reply
// until the release was sent or the lease ran out, counted from before the request was sent.
func Beliefs(h *History) (all []Belief) {
	for _, ops := range h.byKey() {
		for _, g := range grants(ops) {
			all = append(all, g.beliefs()...)
		}
	}
	return all
}

func (g *grant) beliefs() (all []Belief) {
	b := Belief{Key: g.Key, Token: g.Token, From: g.Return, To: g.granted() + g.Lease}
	shortest := forever // shortest lease among the unanswered renewals, which may be executed later
	for _, k := range g.keeps {
		// The renewal may have been executed at any time since its call.
		to := k.Call + min(k.Lease, shortest)
		b.To = min(b.To, to)
		switch {
		case k.Result == Unknown:
			shortest = min(shortest, k.Lease)
		case k.Result == NotHeld:
			b.To = min(b.To, k.Return)
		case k.Result == Kept && k.Return <= b.To:
			b.To = to
		case k.Result == Kept:
			all = append(all, b)
			b.From, b.To = k.Return, to
		}
	}
	all = append(all, b)
	for i := range all {
		all[i].To = min(all[i].To, g.releaseSent) // sending a release ends the interval
	}
	return slices.DeleteFunc(all, func(b Belief) bool { return b.To <= b.From })
}

// Exclusive checks that no two clients considered their lease on one key valid at the same time.
func Exclusive(beliefs []Belief) (found []Violation) {
	keys := map[string][]Belief{}
	for _, b := range beliefs {
		keys[b.Key] = append(keys[b.Key], b)
	}
	for key, all := range keys {
		slices.SortFunc(all, func(a, b Belief) int { return cmp.Compare(a.From, b.From) })
		var last Belief // the interval with the latest end so far
		for i, b := range all {
			if i > 0 && b.From < last.To && b.Token != last.Token {
				found = append(found, Violation{"exclusive", key, fmt.Sprintf(
					"token %d considered valid from %v to %v, token %d from %v to %v", last.Token, last.From, last.To, b.Token, b.From, b.To)})
			}
			if b.To > last.To {
				last = b
			}
		}
	}
	return found
}
