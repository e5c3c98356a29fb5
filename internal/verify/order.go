package verify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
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

// FIFO checks that no acquire barges in: if one was queued before another on the same key was sent, the
// second is not granted while the first still waits, even if there is room for it. Leader changes need
// no exception: they empty the queue, and every attempt of an acquire is recorded as an operation of its
// own. An acquire counts as sent earlier by the time that it claims to have waited already.
func FIFO(h *History) (found []Violation) {
	for key, ops := range h.byKey() {
		overtook := func(g, waiter *Op) {
			found = append(found, Violation{"fifo", key, fmt.Sprintf("%v overtook %v, queued by %v", g, waiter, waiter.Queued)})
		}

		var first *grant // among the grants with higher tokens, the one known to be queued first
		for _, g := range slices.Backward(grants(ops)) {
			if first != nil && first.Queued < g.arrived() {
				overtook(g.Op, first.Op)
			}
			if g.Queued != 0 && (first == nil || g.Queued < first.Queued) {
				first = g
			}
		}

		// A starved waiter has no token to compare. Only its own node's grants count, because a deposed
		// leader may go on answering timeouts.
		for i, waiter := range ops {
			until := waiter.queuedUntil()
			for _, g := range ops[i+1:] {
				if g.Call >= until {
					break
				}

				grantedBySameNode := g.Result == Acquired && g.Server == waiter.Server
				arrivedLater := waiter.Queued < g.arrived()
				waiterStillQueued := g.Return < until
				if grantedBySameNode && arrivedLater && waiterStillQueued {
					overtook(g, waiter)
					break
				}
			}
		}
	}
	return found
}

// queuedUntil returns a time until which an acquire that timed out was certainly in the queue, or 0.
func (o *Op) queuedUntil() time.Duration {
	switch end := o.Call + o.Wait; {
	case o.Result != Timeout || o.Queued == 0:
		return 0
	case o.Cancelled != 0:
		return min(o.Cancelled, end)
	case o.Return >= end:
		return end
	}
	return 0 // cancelled at an unknown time
}

// Belief is an interval in which a client considered its lease valid, or its delayed release running.
type Belief struct {
	Key      string
	Token    uint64
	From, To time.Duration
	Limit    uint32 // 0 means 1
	Slot     uint32
}

func (b Belief) limit() uint32 { return max(b.Limit, 1) }

// Beliefs returns the intervals in which the history's clients considered a lease valid: from the reply
// until the release was sent or the lease ran out, counted from before the request was sent. An
// acknowledged delayed release adds an interval in the same way.
func Beliefs(h *History) (all []Belief) {
	for _, ops := range h.byKey() {
		for _, g := range grants(ops) {
			all = append(all, g.beliefs()...)
		}
	}
	return all
}

func (g *grant) beliefs() (all []Belief) {
	b := Belief{Key: g.Key, Token: g.Token, From: g.Return, To: g.granted() + g.Lease, Limit: g.Limit, Slot: g.Slot}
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
		case k.Result == Kept && k.Return <= b.To: // acknowledged in time, so the interval continues
			b.To = to
		case k.Result == Kept: // acknowledged after the interval had ended, so a new one begins
			all = append(all, b)
			b.From = k.Return
			b.To = to
		}
	}
	all = append(all, b)

	for i := range all {
		all[i].To = min(all[i].To, g.releaseSent) // sending a release ends the interval
	}

	if r := g.released; r != nil {
		b.From = r.Return
		b.To = r.Call + r.Delay
		all = append(all, b)
	}
	// An interval is empty if its reply came too late, or if its release had no delay.
	return slices.DeleteFunc(all, func(b Belief) bool { return b.To <= b.From })
}

// Exclusive checks that the clients that consider their lease on one key valid at the same time never
// exceed the smallest limit among them, and have different slots. With limit 1 that is mutual exclusion,
// also between a writer and readers.
func Exclusive(beliefs []Belief) (found []Violation) {
	keys := map[string][]Belief{}
	for _, b := range beliefs {
		keys[b.Key] = append(keys[b.Key], b)
	}

	for key, all := range keys {
		slices.SortFunc(all, func(a, b Belief) int { return cmp.Compare(a.From, b.From) })
		var valid []Belief // at the start of b, one per token
		for _, b := range all {
			// Merge the intervals of one token, so that a holder does not conflict with itself.
			if i := slices.IndexFunc(valid, func(v Belief) bool { return v.Token == b.Token }); i >= 0 {
				b.To = max(b.To, valid[i].To)
			}
			valid = slices.DeleteFunc(valid, func(v Belief) bool { return v.To <= b.From || v.Token == b.Token })

			sameSlot := slices.IndexFunc(valid, func(v Belief) bool { return v.Slot == b.Slot })
			valid = append(valid, b)
			switch {
			case !fit(valid):
				found = append(found, Violation{"exclusive", key, "more holders than the smallest limit: " + describeBeliefs(valid...)})
			case sameSlot >= 0:
				found = append(found, Violation{"exclusive", key, "two holders in one slot: " + describeBeliefs(valid[sameSlot], b)})
			}
		}
	}
	return found
}

func describeBeliefs(all ...Belief) string {
	var parts []string
	for _, b := range all {
		parts = append(parts, fmt.Sprintf("token %d (%s, slot %d) considered valid from %v to %v", b.Token, describeLimit(b.Limit), b.Slot, b.From, b.To))
	}
	return strings.Join(parts, ", ")
}
