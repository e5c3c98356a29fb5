package client

// This file takes a grant from its arrival to Ticket.collect, which delivers it.

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// receiveGrant handles the reply that grants an acquire. Requires c.mu.
func (k *acquisition) receiveGrant(now time.Duration) {
	k.state = granted
	k.grantedAt = now
	k.mayHoldUntil(now + seconds(k.lease)) // the lease began before the grant arrived

	// The lease began waited_ms after the server read the request, which was after sentAt. The cap keeps a server
	// that overstates the wait from extending the lease.
	k.setLease(min(k.sentAt+milliseconds(k.reply.WaitedMS), now), k.lease)
	k.minimumDue = k.atLeast > seconds(k.lease) && !k.partOfSet

	afterLongWait := k.waitSent > MaxWait && now-k.sentAt > MaxWait
	switch {
	case k.abandonErr != nil:
		k.discardGrant(k.abandonErr)
	case k.generation != k.c.generation:
		k.discardGrant(k.c.replacedErr)
	case afterLongWait && now < k.deadline:
		// After a wait of hours, the server's measure of that wait can differ from the client's by more than the
		// lease, so only a renewal gives a reliable lease deadline.
		k.validUntil = 0 // already past, so the grant is discarded unless the renewal succeeds
		k.renewGrant(now, min(k.deadline, now+seconds(k.lease)))
	case k.minimumDue && now < k.deliverBy():
		// The minimum hold must outlast a crash of the holder, so the lease has to cover it before the work starts.
		k.renewGrant(now, now+minimumTimeout(k.deliverBy()-now))
	default:
		k.offerGrant(now)
	}
}

// setLease records a lease, in seconds, that the server started at start or later.
func (k *acquisition) setLease(start time.Duration, lease uint32) {
	k.leaseStart = start
	k.validUntil = leaseDeadline(start, lease)
}

// deliverBy returns the time from which a grant is too late for the caller.
func (k *acquisition) deliverBy() time.Duration { return min(k.deadline, k.validUntil) }

// renewGrant renews a grant before it is offered, for its minimum hold if that is due. If the renewal has no
// reply by the deadline, the grant is offered with the lease deadline that it had. Requires c.mu.
func (k *acquisition) renewGrant(now, deadline time.Duration) {
	k.renewal = &call{
		op: wire.OpKeep, key: k.key, token: k.reply.Token, generation: k.generation, lease: k.lease,
		start: now, deadline: deadline, attemptTimeout: attemptTimeoutFor(seconds(k.lease)), onSettle: k.onGrantRenewed,
	}
	if k.minimumDue {
		k.renewal.lease = wholeSeconds(k.atLeast)
	}

	k.c.timers.schedule(&k.timer, k.deadline)
	k.c.submit(k.renewal)
}

// onGrantRenewed handles the outcome of renewGrant. Requires c.mu.
func (k *acquisition) onGrantRenewed(renewal *call) {
	now := k.c.now()
	k.renewal = nil
	k.mayHoldUntil(now + seconds(renewal.lease)) // even an unanswered renewal may have been executed

	switch {
	case renewal.kind == nil:
		k.setLease(renewal.sentAt, renewal.lease)
		k.minimumDue = false
		k.offerGrant(now)
	case errors.Is(renewal.kind, ErrRefused) && k.minimumDue:
		k.releaseGrant()
		k.settle(ErrRefused, minimumRefused(renewal.cause))
	case errors.Is(renewal.kind, ErrNotHeld), now >= k.validUntil:
		k.discardGrant(renewal.failure(0))
	default: // an outage is no reason to skip the caller's work; the lock's renewals take over
		k.offerGrant(now)
	}
}

// offerGrant wakes the caller, unless it is already too late. Requires c.mu.
func (k *acquisition) offerGrant(now time.Duration) {
	// An expired grant can lead to a new attempt, but for the Ticket of Submit only before its caller is woken. See
	// mayRetry.
	expiredWithRetry := k.retry && now >= k.validUntil
	if now >= k.deadline || expiredWithRetry {
		k.discardGrant(errLateGrant)
	} else {
		k.notify() // the caller runs the final check in Ticket.collect
	}
}

// discardGrant releases a grant that will not be delivered and ends its attempt as indeterminate. Requires c.mu.
func (k *acquisition) discardGrant(why error) {
	if renewal := k.renewal; renewal != nil {
		k.renewal = nil
		renewal.onSettle = nil // or dropping it would offer or discard the grant again
		k.mayHoldUntil(k.c.now() + seconds(renewal.lease))
		k.c.dropCall(renewal, ErrNotHeld)
	}

	k.releaseGrant()
	k.settle(ErrIndeterminate, why)
}

// releaseGrant releases a grant that the caller never had. The release is not delayed, because no work was done
// under the grant. Requires c.mu.
func (k *acquisition) releaseGrant() {
	k.c.releaseUndelivered(grantRef{k.key, k.reply.Token, k.generation}, k.relay != nil, k.takenUntil)
}

// minimumTimeout returns how long the caller is kept waiting for the renewal that covers the minimum hold,
// given the time that is left to deliver the lock.
func minimumTimeout(left time.Duration) time.Duration { return min(left/2, transportTimeout) }

// minimumRefused returns the cause of an acquire that failed because the renewal for its minimum hold was refused.
func minimumRefused(refusal error) error { return fmt.Errorf("%w: %w", ErrAtLeast, terse{refusal}) }
