package verify

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// forever is later than any recorded time.
const forever = time.Duration(math.MaxInt64)

// grant is an acquired token together with the renewals and releases sent for it.
type grant struct {
	*Op
	keeps       []*Op         // in call order
	released    *Op           // the release that succeeded; nil if none did
	unanswered  []*Op         // the releases without a reply, in call order
	releaseSent time.Duration // when the first release was sent, whatever its outcome; forever if none was
	// earliestEnd is the earliest time at which the service may have freed the grant's slot other than by
	// an acknowledged release without a delay. It is forever after such a release.
	earliestEnd time.Duration
	// latestEnd is when the slot was certainly free on the server, provided the cluster clock did not stop.
	// It is forever after a request that may have been executed.
	latestEnd time.Duration
	// latestStart is when the lease or the release delay that lasts until latestEnd had certainly begun.
	latestStart time.Duration
	// successor is the first later grant that proves that this one had ended; nil if there is none.
	successor *grant
}

// grants returns the grants among the operations on one key, in token order.
func grants(ops []*Op) []*grant {
	var all []*grant
	byToken := map[uint64]*grant{}
	for _, op := range ops {
		if op.Kind == Acquire && op.Result == Acquired {
			g := &grant{Op: op, releaseSent: forever}
			all = append(all, g)
			byToken[op.Token] = g
		}
	}

	for _, op := range ops {
		switch g := byToken[op.Token]; {
		case g == nil: // no acquire in the history returned this token
		case op.Kind == Keep:
			g.keeps = append(g.keeps, op)
		case op.Kind == Release:
			g.releaseSent = min(g.releaseSent, op.Call)
			if op.Result == Released && g.released == nil {
				g.released = op
			} else if op.Result == Unknown {
				g.unanswered = append(g.unanswered, op)
			}
		}
	}

	slices.SortFunc(all, func(a, b *grant) int { return cmp.Compare(a.Token, b.Token) })
	var live []*grant // without a successor so far; at most one per slot
	for _, g := range all {
		g.computeBounds()
		for _, before := range live {
			// Two grants that cannot coexist prove that the one with the lower token had ended.
			sameSlot := before.Slot == g.Slot
			eitherExclusive := min(before.limit(), g.limit()) == 1
			if sameSlot || eitherExclusive {
				before.successor = g
			}
		}
		live = stillLive(live, g)
	}
	return all
}

// stillLive removes the grants that g succeeds from live, and adds g.
func stillLive(live []*grant, g *grant) []*grant {
	live = slices.DeleteFunc(live, func(before *grant) bool { return before.successor == g })
	return append(live, g)
}

// fit is the grant rule: it reports whether there are at most as many holders as the smallest limit
// among them.
func fit[H interface{ limit() uint32 }](holders []H) bool {
	return !slices.ContainsFunc(holders, func(h H) bool { return uint64(h.limit()) < uint64(len(holders)) })
}

// computeBounds computes the earliest and the latest end of the lease. Each renewal restarts the lease at some
// time between its call and its return, possibly with a shorter duration. An unanswered renewal may be
// executed at any time after its call, or never. A release replaces the rest of the lease with its delay.
func (g *grant) computeBounds() {
	g.earliestEnd = g.granted() + g.Lease
	g.latestEnd = g.Return + g.Lease
	g.latestStart = g.Return

	shortest := forever // shortest lease among the unanswered renewals
	for _, k := range g.keeps {
		switch k.Result {
		case Kept:
			// An earlier renewal without a reply may still be executed after this one, and replace its lease.
			g.earliestEnd = k.Call + min(k.Lease, shortest)
			if shortest == forever {
				g.latestEnd = k.Return + k.Lease
				g.latestStart = k.Return
			}
		case Unknown:
			shortest = min(shortest, k.Lease)
			g.earliestEnd = min(g.earliestEnd, k.Call+k.Lease)
			g.latestEnd = forever
		}
	}

	for _, r := range g.unanswered {
		g.earliestEnd = min(g.earliestEnd, r.Call+r.Delay)
		g.latestEnd = forever
	}

	// An acknowledged release disables the token, so no other request can change the end after it.
	if r := g.released; r != nil {
		g.earliestEnd = r.Call + r.Delay
		g.latestEnd = r.Return + r.Delay
		g.latestStart = r.Return
		if r.Delay == 0 {
			g.earliestEnd = forever
		}
	}
}

// Violation is behaviour that a correct service never shows.
type Violation struct {
	Check string `json:"check"`
	Key   string `json:"key,omitempty"`
	Text  string `json:"text"`
}

func (v Violation) String() string {
	if v.Key == "" {
		return v.Check + ": " + v.Text
	}
	return v.Check + ": key " + v.Key + ": " + v.Text
}
