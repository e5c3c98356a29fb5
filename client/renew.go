package client

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// arm sets the lock's timer to its next event. Requires c.mu.
func (l *Lock) arm() {
	if l.state != held { // a lock that is lost under a job has only its renewals left
		if l.renewable() && l.wantsRenewal() {
			l.c.timers.schedule(&l.timer, l.nextRenewal)
		}
		return
	}

	at := l.validUntil
	if l.wantsRenewal() {
		at = min(at, l.nextRenewal)
	}
	if l.renewCall != nil && !l.inJeopardy {
		at = min(at, l.overdueAt)
	}
	if l.onNearExpiry != nil {
		at = min(at, l.validUntil-warningLead(l.Lease()))
	}
	l.c.timers.schedule(&l.timer, at)
}

// wantsRenewal reports whether a background renewal starts at nextRenewal. Requires c.mu.
func (l *Lock) wantsRenewal() bool { return (l.renews || l.minimumDue) && l.renewCall == nil }

// onTimer expires the lock, warns that it is about to expire, starts a renewal or reports an overdue one.
func (l *Lock) onTimer(now time.Duration) {
	l.checkExpiry(now)
	if !l.renewable() {
		return
	}

	if l.onNearExpiry != nil && now >= l.validUntil-warningLead(l.Lease()) {
		l.c.afterUnlock(l.onNearExpiry)
		l.onNearExpiry = nil
		l.warnWhileRenewed() // a late renewal may save the lock, but the function stays cancelled
	}
	if l.wantsRenewal() && now >= l.nextRenewal {
		l.startRenewal(now)
	}
	if l.renewCall != nil && !l.inJeopardy && now >= l.overdueAt {
		l.enterJeopardy(l.overdueError())
	}
	l.arm()
}

// startRenewal submits a background renewal. Requires c.mu.
func (l *Lock) startRenewal(now time.Duration) {
	c := l.c
	deadline := l.validUntil
	if l.lostUnderJob() { // its lease deadline may have passed
		deadline = now + l.Lease()
	}
	k := l.newRenewCall(now, deadline, l.onRenewalDone)
	l.renewCall = k
	l.overdueAt = now + k.attemptTimeout

	// In a fleet, the renewal spends up to a third of the remaining lease on waiting for a slow leader or for the
	// announcement of the next one, because pings and probes from every holder would delay both. This is the rule
	// patient-renewal in wire/PROTOCOL.md.
	spread := c.tracker.finder.Spread()
	k.toleratesDelay = spread > 0 && c.sessions.hasStandby()
	if k.toleratesDelay {
		l.overdueAt = max(l.overdueAt, now+min(2*spread, (l.validUntil-now)/3))
	}

	c.submit(k)
}

// overdueError explains why a renewal has no reply yet. Requires c.mu.
func (l *Lock) overdueError() error {
	why := errNoReply
	if !l.c.anyUsable() {
		why = l.c.whyNoLeader()
	}
	return newError("keep", l.key, ErrUnavailable, why)
}

// enterJeopardy reports that a renewal is overdue or has failed while the lock is still held.
// Requires c.mu.
func (l *Lock) enterJeopardy(why error) {
	if l.inJeopardy || l.state != held {
		return
	}

	l.inJeopardy = true
	l.c.logLocked(slog.LevelWarn, "lock in jeopardy: renewal overdue or failed, retrying",
		"key", l.key, "token", l.token, "left", l.validUntil-l.c.now(), "reason", why)
	if f := l.c.cfg.hooks.Jeopardy; f != nil {
		l.c.queueEvent(func() { f(l, why) })
	}
}

// leaveJeopardy reports that a lock in jeopardy has been renewed. Requires c.mu.
func (l *Lock) leaveJeopardy() {
	if !l.inJeopardy || l.state != held {
		return
	}

	l.inJeopardy = false
	l.c.logLocked(slog.LevelInfo, "lock renewed, no longer in jeopardy", "key", l.key, "token", l.token)
	if f := l.c.cfg.hooks.Safe; f != nil {
		l.c.queueEvent(func() { f(l) })
	}
}

// newRenewCall returns a call that renews this lock. A renewal never shortens a lease, so one that covers the
// minimum hold is enough. Requires c.mu.
func (l *Lock) newRenewCall(now, deadline time.Duration, onSettle func(*call)) *call {
	lease := l.lease
	if l.minimumDue {
		lease = max(lease, wholeSeconds(l.holdUntil-now))
	}
	return &call{
		op: wire.OpKeep, key: l.key, token: l.token, generation: l.generation, lease: lease,
		start: now, deadline: deadline, attemptTimeout: attemptTimeoutFor(l.Lease()), onSettle: onSettle, lock: l,
	}
}

// onRenewalDone handles the outcome of a background renewal. Requires c.mu.
func (l *Lock) onRenewalDone(k *call) {
	l.renewCall = nil
	now := l.c.now()
	l.applyRenewal(k, now)
	if !l.renewable() {
		return
	}

	if k.kind != nil {
		// The call has already retried until its deadline, or was refused, so pause before the next one.
		pause := attemptTimeoutFor(l.Lease())
		l.nextRenewal = now + pause/2 + rand.N(pause/2)
		l.enterJeopardy(k.failure(now))
	}
	l.arm()
}

// applyRenewal applies the outcome of a background or explicit renewal. Requires c.mu.
func (l *Lock) applyRenewal(k *call, now time.Duration) {
	l.checkExpiry(now) // first, so that a reply after the lease deadline does not revive the lock
	if !l.renewable() {
		return
	}

	askedForMinimum := k.lease > l.lease
	switch {
	case k.kind == nil:
		// The new lease counts from before the request was sent, and never shortens the previous one.
		l.validUntil = max(l.validUntil, leaseDeadline(k.sentAt, k.lease))
		coversMinimum := k.sentAt+seconds(k.lease) >= l.holdUntil
		l.minimumDue = l.minimumDue && !coversMinimum

		every := renewalInterval(l.Lease())
		if l.nextRenewal > k.sentAt { // it was sent before one was due, as by Lock.Keep
			l.nextRenewal = max(l.nextRenewal, k.sentAt+every)
		} else { // keep the original phase, or renewals delayed by an election would stay synchronized
			l.nextRenewal += ((k.sentAt-l.nextRenewal)/every + 1) * every
		}
		l.leaveJeopardy()
	case errors.Is(k.kind, ErrNotHeld) && l.recording:
		l.endRecording()
	case errors.Is(k.kind, ErrNotHeld):
		l.markEnded(errNotHolder)
	case errors.Is(k.kind, ErrRefused) && askedForMinimum:
		l.minimumDue = false // asking for it again would lose the lock
	}
}

// markEnded marks the lock as lost because the cluster has ended the grant or is being asked to. That also
// ends the renewals of a lock that is already lost, for which why is ignored. Requires c.mu.
func (l *Lock) markEnded(why error) {
	l.endedOnServer = true
	if l.state == held {
		l.lose(why)
		return
	}

	l.forget()
	if l.c.closed && l.renewCall != nil {
		l.c.dropCall(l.renewCall, ErrClosed) // in an outage it would keep the client running for a whole lease
	}
	l.c.signalIfIdle()
}

// Keep renews the lease now, restarting it at its full length. It retries until the lock expires.
//
// [ErrNotHeld] means that the lock has ended; if it was not released, it counts as lost. After
// [ErrUnavailable] (nothing was sent), [ErrIndeterminate] (it may have been renewed), [ErrRefused] or
// ctx.Err(), the lock is unchanged.
func (l *Lock) Keep(ctx context.Context) error {
	start := l.c.now()
	err := l.keepNow(ctx, start)
	if errors.Is(err, ErrNotHeld) {
		l.markTold()
	}
	l.c.reportDone(wire.OpKeep, l.key, start, err)
	return err
}

// keepNow is Keep without the hook.
func (l *Lock) keepNow(ctx context.Context, now time.Duration) error {
	c := l.c
	c.lock()
	l.checkExpiry(now)
	if l.state != held {
		defer c.unlock()
		return l.notHeld()
	}

	k := l.newRenewCall(now, l.heldUntil(), nil)
	k.done = make(chan struct{})
	k.onSettle = func(k *call) {
		if l.state == held {
			l.applyRenewal(k, c.now())
			if l.state == held { // the reply may have ended the lock
				l.arm()
			}
		}
	}
	c.submit(k)
	c.unlock()

	err := c.await(ctx, k)
	if err == nil {
		c.lock()
		defer c.unlock()
		if l.state == lost { // the reply came after the lease deadline
			return l.notHeld()
		}
	}
	return err
}
