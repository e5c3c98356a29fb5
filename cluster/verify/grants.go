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
			all, byToken[op.Token] = append(all, g), g
		}
	}
	for _, op := range ops {
		switch g := byToken[op.Token]; {
		case g == nil:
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
		g.bounds()
		for _, before := range live {
			if before.Slot == g.Slot || min(before.limit(), g.limit()) == 1 {
				before.successor = g
			}
		}
		live = stillLive(live, g)
	}
	return all
}

// stillLive removes the grants that g succeeds from live, and adds g.
func stillLive(live []*grant, g *grant) []*grant {
	return append(slices.DeleteFunc(live, func(before *grant) bool { return before.successor == g }), g)
}

// fit is the grant rule: it reports whether there are at most as many holders as the smallest limit
// among them.
func fit[H interface{ limit() uint32 }](holders []H) bool {
	return !slices.ContainsFunc(holders, func(h H) bool { return uint64(h.limit()) < uint64(len(holders)) })
}

// bounds computes the earliest and the latest end of the lease. Each renewal restarts the lease at some
// time between its call and its return, possibly with a shorter duration. An unanswered renewal may be
// executed at any time after its call, or never. A release replaces the rest of the lease with its delay.
func (g *grant) bounds() {
	g.earliestEnd, g.latestEnd = g.granted()+g.Lease, g.Return+g.Lease
	g.latestStart = g.Return
	shortest := forever // shortest lease among the unanswered renewals
	for _, k := range g.keeps {
		switch k.Result {
		case Kept:
			g.earliestEnd = k.Call + min(k.Lease, shortest)
			if shortest == forever {
				g.latestEnd = k.Return + k.Lease
				g.latestStart = k.Return
			}
		case Unknown:
			shortest = min(shortest, k.Lease)
			g.earliestEnd, g.latestEnd = min(g.earliestEnd, k.Call+k.Lease), forever
		}
	}
	for _, r := range g.unanswered {
		g.earliestEnd, g.latestEnd = min(g.earliestEnd, r.Call+r.Delay), forever
	}
	if r := g.released; r != nil {
		g.earliestEnd, g.latestEnd = r.Call+r.Delay, r.Return+r.Delay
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
