package frontend

import "time"

// linger implements adaptive group commit. Clients that have just received a reply usually send their
// next request at once, while other clients' requests are already pending. Proposing without them splits
// the clients into two groups that use alternate entries. One entry for both groups costs little more
// than an entry for one, and the returning clients do not have to wait for an entry that they just
// missed.
//
// linger measures how long it takes until as many operations have arrived as were answered. It delays
// the next proposal if that is within one commit latency, or two for a large batch.
//
// Periodic renewals count neither as answered nor as arrived. Their holders do not return for seconds, and
// other holders' renewals would be taken for the clients that do. Callers that renew many old grants one
// after another look the same, so they can split into two groups.
type linger struct {
	resolvedAt time.Duration // monotonic time at which the latest entry was resolved
	budget     time.Duration // the longest return time that is worth waiting for
	expected   int           // operations still expected from the clients just answered
	returnTime time.Duration // how long they took to arrive last time
}

// maxReturnTime caps the budget, in case a slow fsync inflated the commit latency. A proposal is delayed
// by at most twice this value.
const maxReturnTime = 2 * time.Millisecond

// largeBatch is the number of clients at which just waking them takes significant time. If they return
// within two commit latencies, none of them would be served sooner by alternating entries. If a smaller
// group takes that long, the operations come from new clients, not returning ones.
const largeBatch = 64

// isPeriodic reports whether a renewal comes from a holder's timer, given how long ago its grant was made or
// last renewed. A caller that renews as soon as it has a reply is back after one commit and its return time, and its
// renewal may then wait unread for a renewalInterval. Four budgets leave room for commits of uneven length.
func (l *linger) isPeriodic(leaseAge time.Duration) bool {
	return leaseAge > 4*l.budget+renewalInterval
}

// entryResolved records that an entry stamped at stampedAt has been resolved and answers n clients.
func (l *linger) entryResolved(mono, stampedAt time.Duration, n int) {
	if l.expected > 0 { // the previous clients did not return within a whole commit
		// Record a time well above the budget, so that the next entry does not wait.
		l.returnTime = max(l.returnTime, 4*(mono-l.resolvedAt))
	}

	l.resolvedAt = mono
	l.budget = mono - stampedAt // the commit latency
	if n >= largeBatch {
		l.budget *= 2
	}
	l.expected = n - n/8 // a few are always late
}

// opArrived records one new operation.
func (l *linger) opArrived(mono time.Duration) {
	if l.expected == 0 {
		return
	}
	l.expected--
	if l.expected == 0 {
		l.returnTime = mono - l.resolvedAt
	}
}

// until returns the monotonic time until which the next proposal should be delayed, or 0.
func (l *linger) until() time.Duration {
	if l.expected == 0 || l.returnTime > min(l.budget, maxReturnTime) {
		return 0
	}
	return l.resolvedAt + 2*l.returnTime
}
