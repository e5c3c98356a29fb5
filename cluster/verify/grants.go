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
	releaseSent time.Duration // when the first release was sent, whatever its outcome; forever if none was
	// earliestEnd is the earliest time at which the service may have ended the grant other than by
	// released. It is forever if released ended it.
	earliestEnd time.Duration
	// latestEnd is when the lease had certainly expired on the server, provided the leader did not
	// change. It is forever after a release that may have been executed.
	latestEnd time.Duration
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
	unanswered := map[*grant]time.Duration{} // the first release without a reply
	for _, op := range ops {
		g := byToken[op.Token]
		if g != nil && op.Kind == Release {
			g.releaseSent = min(g.releaseSent, op.Call)
		}
		switch {
		case g == nil || op.Kind == Acquire:
		case op.Kind == Keep:
			g.keeps = append(g.keeps, op)
		case op.Kind == Release && op.Result == Released && g.released == nil:
			g.released = op
		case op.Kind == Release && op.Result == Unknown:
			if _, ok := unanswered[g]; !ok {
				unanswered[g] = op.Call
			}
		}
	}
	for _, g := range all {
		g.bounds()
		if at, ok := unanswered[g]; ok {
			g.earliestEnd, g.latestEnd = min(g.earliestEnd, at), forever
		}
		if g.released != nil {
			g.earliestEnd = forever
		}
	}
	slices.SortFunc(all, func(a, b *grant) int { return cmp.Compare(a.Token, b.Token) })
	return all
}

// bounds computes the earliest and the latest end of the lease. Each renewal restarts the lease at some
// time between its call and its return, possibly with a shorter duration. An unanswered renewal may be
// executed at any time after its call, or never.
func (g *grant) bounds() {
	g.earliestEnd, g.latestEnd = g.granted()+g.Lease, g.Return+g.Lease
	shortest := forever // shortest lease among the unanswered renewals
	for _, k := range g.keeps {
		switch k.Result {
		case Kept:
			g.earliestEnd = k.Call + min(k.Lease, shortest)
			if shortest == forever {
				g.latestEnd = k.Return + k.Lease
			}
		case Unknown:
			shortest = min(shortest, k.Lease)
			g.earliestEnd, g.latestEnd = min(g.earliestEnd, k.Call+k.Lease), forever
		}
	}
	if g.released != nil {
		g.latestEnd = min(g.latestEnd, g.released.Return)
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
