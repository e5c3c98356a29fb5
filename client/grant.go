package client

// This file takes a grant from its arrival to Ticket.collect, which delivers it.

import (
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

	afterLongWait := k.waitSent > MaxWait && now-k.sentAt > MaxWait
	switch {
	case k.abandonErr != nil:
		k.discardGrant(k.abandonErr)
	case k.generation != k.c.generation:
		k.discardGrant(k.c.replacedErr)
	case afterLongWait && now < k.deadline:
		// After a wait of hours, the server's measure of that wait can differ from the client's by more than the
		// lease, so only a renewal gives a reliable lease deadline.
		k.validUntil = 0 // already past, so the grant cannot be delivered until the renewal succeeds
		k.renewGrant(now, min(k.deadline, now+seconds(k.lease)))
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

// renewGrant renews a grant before it is offered. The grant is discarded unless that succeeds by the deadline.
// Requires c.mu.
func (k *acquisition) renewGrant(now, deadline time.Duration) {
	k.renewal = &call{
		op: wire.OpKeep, key: k.key, token: k.reply.Token, generation: k.generation, lease: k.lease,
		start: now, deadline: deadline, attemptTimeout: attemptTimeoutFor(seconds(k.lease)), onSettle: k.onGrantRenewed,
	}

	k.c.timers.schedule(&k.timer, k.deadline)
	k.c.submit(k.renewal)
}

// onGrantRenewed handles the outcome of renewGrant. Requires c.mu.
func (k *acquisition) onGrantRenewed(renewal *call) {
	now := k.c.now()
	k.renewal = nil
	k.mayHoldUntil(now + seconds(renewal.lease)) // even an unanswered renewal may have been executed

	if renewal.kind != nil {
		k.discardGrant(renewal.failure(0))
		return
	}
	k.setLease(renewal.sentAt, renewal.lease)
	k.offerGrant(now)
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
	k.c.releaseUndelivered(grantRef{k.key, k.reply.Token, k.generation, k.results}, k.relay != nil, k.takenUntil)
}

// refusalCause returns the cause of a call that the leader has refused.
func (k *call) refusalCause(reply *wire.Reply) error {
	askedForMinimum := k.op == wire.OpAcquire && k.lease > k.acquire.keepLease
	if askedForMinimum && reply.Code == wire.CodeBadLease {
		return minimumRefused(refusal(reply))
	}
	return refusal(reply)
}

// minimumRefused returns the cause of an acquire that failed because the lease for its minimum hold was refused.
func minimumRefused(refusal error) error { return fmt.Errorf("%w: %w", ErrAtLeast, terse{refusal}) }
