package verify

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// replyLimit is how much longer than its wait an acquire may take.
const replyLimit = 5 * time.Second

// Answered checks that every request got a reply or had its session closed in time, which for an acquire
// is its wait plus 5 s. Requests to a node that a fault had stalled are exempt.
func Answered(h *History) (found []Violation) {
	for i := range h.Ops {
		op := &h.Ops[i]
		lateAcquire := op.Kind == Acquire && op.Return-op.Call > op.Wait+replyLimit
		if !op.GaveUp && !lateAcquire {
			continue
		}

		stalled := slices.ContainsFunc(h.Faults, func(f Fault) bool {
			affectsServer := f.Node == "" || f.Node == op.Server
			return affectsServer && f.stallsDuring(op)
		})
		if !stalled {
			found = append(found, Violation{"answered", op.Key, fmt.Sprintf("%v took %v with a wait of %v", op, op.Return-op.Call, op.Wait)})
		}
	}
	return found
}

// stallsDuring reports whether f is a stall that overlaps op in time.
func (f Fault) stallsDuring(op *Op) bool { return f.Stalls && f.From < op.Return && op.Call < f.To }

// Gap is an interval in which no request was executed.
type Gap struct{ From, To time.Duration }

// Gaps returns the intervals longer than least between consecutive replies that required a committed log
// entry. Idle clients cause gaps too.
func Gaps(h *History, least time.Duration) (gaps []Gap) {
	var last time.Duration
	for i := range h.Ops { // in order of return
		switch op := &h.Ops[i]; op.Result {
		case Acquired, Released, Kept:
			if op.Return-last > least {
				gaps = append(gaps, Gap{last, op.Return})
			}
			last = op.Return
		}
	}
	return gaps
}

// Lateness bounds how late a lease may expire in Late.
type Lateness struct {
	// Calm is the bound without faults, and the most that a gap adds beyond its length. It is the interval at which
	// the cluster clock is written to the log: a new leader counts the unlogged time again.
	Calm time.Duration
	// Slack allows for a slow test machine.
	Slack time.Duration
}

// Late checks that a queued waiter was granted its key within allowed.Calm of the expiry, release or
// departure of a waiter that made room for it, not counting outages. It returns the worst lateness of an
// expiry that outages do not explain, and the number of expiries checked. The end of a delayed release
// counts as an expiry.
//
// An outage prolongs every lease that it interrupts, and an unanswered acquire is assumed to have taken the key for
// its lease. Late sees an outage only as a gap between replies. A leader that is overloaded with TLS handshakes stops
// the cluster clock while it still replies, so Late reports the expiries that this delays.
func Late(h *History, allowed Lateness) (worst time.Duration, checked int, found []Violation) {
	all := outages{Gaps(h, serviceGap), allowed.Calm}
	for key, ops := range h.byKey() {
		failed := slices.DeleteFunc(slices.Clone(ops), func(op *Op) bool { return op.Kind != Acquire || op.Result == Acquired })
		var live []*grant
		var previous time.Duration // when the waiter ahead had certainly been granted
		for _, next := range grants(ops) {
			// An outage that ended before the waiter's call prolongs the leases that it interrupted. A later one
			// extends the bound by its whole length, which is lenient if the waiter called near its end.
			earlier, later := all.split(next.Call)
			blocker, roomAt := lastBlocker(live, next, earlier)
			due := max(previous, next.Queued, roomAt)

			live = stillLive(live, next)
			previous = next.Return
			// Lateness cannot be judged without a time by which there was room and the waiter was queued.
			if due == forever || next.Queued == 0 {
				continue
			}

			due = max(due, h.blockedUntil(next, failed, earlier))
			bound := allowed.Calm + later.allowanceBefore(next.granted())
			late := next.granted() - due
			waitedForExpiry := blocker != nil && blocker.earliestEnd != forever
			if waitedForExpiry {
				checked++
				worst = max(worst, late-bound+allowed.Calm)
			}
			if late > bound+allowed.Slack {
				found = append(found, Violation{"late", key, fmt.Sprintf(
					"%v came %v after there was room for it, at %v; %v is allowed", next, late, due, bound+allowed.Slack)})
			}
		}
	}
	return worst, checked, found
}

// lastBlocker returns the holder whose end certainly makes room for next, and the latest time of that end
// given the outages. It returns nil and 0 if next fits beside all of them. It reorders holders.
func lastBlocker(holders []*grant, next *grant, o outages) (*grant, time.Duration) {
	end := func(g *grant) time.Duration { return o.prolong(g.latestStart, g.latestEnd) }
	slices.SortFunc(holders, func(a, b *grant) int { return cmp.Compare(end(b), end(a)) })

	// Add the holders that last longest first. The first one that does not fit has to end before next is granted.
	together := []*grant{next}
	for _, g := range holders {
		together = append(together, g)
		if !fit(together) {
			return g, end(g)
		}
	}
	return nil, 0
}

// blockedUntil returns the time until which the acquires without a known grant may have kept next waiting.
func (h *History) blockedUntil(next *grant, failed []*Op, o outages) (until time.Duration) {
	for _, op := range failed {
		switch {
		case op.Call >= next.Return: // it was sent after the grant
		case op.Result == Unknown: // it may have been granted in between
			start := min(h.executableUntil(op, o.calm), next.granted())
			until = max(until, o.prolong(start, start+op.Lease))
		case op.limit() < next.limit() && op.arrived() < next.Queued: // it may have been ahead, without room
			until = max(until, op.Return)
		}
	}
	return until
}

// executableUntil returns the last time at which a server can execute an unanswered acquire. The client
// closed the session at op.Return, but a stall keeps the request in flight until the fault ends.
func (h *History) executableUntil(op *Op, calm time.Duration) time.Duration {
	end := op.Return
	for _, f := range h.Faults {
		if f.stallsDuring(op) {
			end = max(end, f.To+calm)
		}
	}
	return end
}

// Recovered checks that a lock was granted within limit after the faults stopped.
func Recovered(h *History, stopped, limit time.Duration) []Violation {
	for i := range h.Ops {
		op := &h.Ops[i]
		grantedAfterFaults := op.Result == Acquired && op.Return > stopped && op.granted() > stopped
		if grantedAfterFaults {
			if op.Return <= stopped+limit {
				return nil
			}
			return []Violation{{"recovered", op.Key, fmt.Sprintf("the first grant after the faults took %v", op.Return-stopped)}}
		}
	}
	return []Violation{{"recovered", "", "no grant after the faults"}}
}

// Options are the bounds of All.
type Options struct {
	Lateness Lateness
	// Stopped is when the last fault ended. If it is 0, Recovered is not checked.
	Stopped time.Duration
	Recover time.Duration // the limit for Recovered
	Limit   time.Duration // the limit for Linear, per key
}

// All runs every check except Log.
func All(h *History, o Options) (found []Violation) {
	for _, text := range h.Strange {
		found = append(found, Violation{"strange", "", text})
	}
	found = append(found, Linear(h, o.Limit)...)
	found = append(found, Tokens(h)...)
	found = append(found, FIFO(h)...)
	found = append(found, Exclusive(Beliefs(h))...)
	found = append(found, Fenced(h)...)
	found = append(found, Answered(h)...)

	_, _, late := Late(h, o.Lateness)
	found = append(found, late...)
	if o.Stopped != 0 {
		found = append(found, Recovered(h, o.Stopped, o.Recover)...)
	}
	return found
}

// Coverage counts the events in a history. A run without expiries, unknown results and failovers proves
// little.
type Coverage struct {
	Ops, Grants, Releases, Keeps, Timeouts, NotHeld, Unknown, Moved, TurnedAway int

	Expiries  int // grants that ended without a release, as a later grant shows
	FailOvers int
	Shared    int // grants made while the key had another holder, as a slot above 0 shows
	Delayed   int // acknowledged releases with a delay
}

// Cover counts the events in h.
func Cover(h *History) (c Coverage) {
	c.Ops = len(h.Ops)
	for i := range h.Ops {
		switch op := &h.Ops[i]; op.Result {
		case Acquired:
			c.Grants++
			if op.Slot > 0 {
				c.Shared++
			}
		case Released:
			c.Releases++
			if op.Delay > 0 {
				c.Delayed++
			}
		case Kept:
			c.Keeps++
		case Timeout:
			c.Timeouts++
		case NotHeld:
			c.NotHeld++
		case NotExecuted:
			c.Moved++
		case TurnedAway:
			c.TurnedAway++
		case Unknown:
			c.Unknown++
		}
	}

	for _, ops := range h.byKey() {
		for _, g := range grants(ops) {
			mayBeReleasedOrRenewed := g.latestEnd == forever // by a request without a reply
			expired := g.successor != nil && g.released == nil && !mayBeReleasedOrRenewed
			if expired {
				c.Expiries++
			}
		}
	}

	for _, f := range h.Faults {
		if f.FailOver {
			c.FailOvers++
		}
	}
	return c
}

// Percentile sorts all and returns its p-th percentile (0 to 100), or the zero value if it is empty.
func Percentile[T cmp.Ordered](all []T, p int) (v T) {
	slices.Sort(all)
	if len(all) == 0 {
		return v
	}
	return all[(len(all)-1)*p/100]
}
