package client

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// lockState is what the caller knows of a lock. Only held can change.
type lockState uint8

const (
	held lockState = iota
	released
	lost
)

// A Lock is a granted lock on one key. The client renews it in the background every third of its lease, and at
// least every 85 s, until it is released or lost, so always call [Lock.Release], even on a lock that is no
// longer needed. A Lock is safe for concurrent use.
//
// A grant can outlive an outage in which its lock was lost. The client then goes on renewing the grant, so that no other
// holder starts beside the work, until the lock is released, the client is closed, or the program has been told of the
// loss. The program has been told once [Lock.Err] or [Lock.Keep] has reported the loss, once [Lock.Expires] has returned a
// time that has passed, or if it has called [Lock.Lost] or [Lock.Context]. It must then stop its work; see also
// [WithRenewalUntilRelease]. The calls that [Hooks] make tell it nothing.
type Lock struct {
	c              *Client
	key            string
	token          uint64
	owner          uint64
	lease          uint32        // seconds
	grantedInEvent uint32        // hookRunner.running at the grant; see isObservedByHook
	holdUntil      time.Duration // see WithAtLeast; 0 without it
	slot           uint16
	generation     generation
	results        *jobs.Reporter // see call.results

	// Guarded by Client.mu. The small fields are packed together because locks are the only allocation of a
	// busy client.
	state           lockState
	endedOnServer   bool // the cluster has ended the grant, or a release is in flight
	renews          bool
	minimumDue      bool          // no renewal has extended the lease to holdUntil yet
	overdueAt       time.Duration // when renewCall is overdue
	inJeopardy      bool          // see Hooks.Jeopardy
	guardsJob       bool          // a job runs under it and may outlast it; see Do and WithRenewalUntilRelease
	underFunction   bool          // Do, DoAll or Campaign releases it when the function returns
	told            bool          // see markTold
	recording       bool          // its job has succeeded; see recordSuccess
	warningsStarted bool          // see warnWhileRenewed
	timer                         // for renewal and expiry
	lostReason      error         // nil if it was lost because the client was closed
	validUntil      time.Duration // client-side lease deadline
	nextRenewal     time.Duration // when the next renewal is due
	renewCall       *call         // the background renewal in flight
	maximum         *maximumHold  // nil without WithAtMost
	set             *Locks        // nil unless AcquireAll has got all its keys
	onNearExpiry    func()        // called once, warningLead before validUntil
	lostCh          chan struct{}
	ctx             context.Context
	cancel          context.CancelCauseFunc
}

// margin returns how long before the earliest possible expiry of its lease a lock counts as lost. It allows
// for clock drift, late timers and the time the holder needs to stop. The fallback clock cannot detect NTP
// slewing, which slows it by up to a twelfth, so with that clock the margin is not capped. The cap covers
// the drift over MaxLease, and grows by 0.1 % of anything longer.
func margin(lease time.Duration) time.Duration {
	if clock.Err() != nil {
		return lease / 10
	}
	return min(lease/10, 500*time.Millisecond+max(lease-MaxLease, 0)/1000)
}

// leaseDeadline returns when a lock counts as lost, given a lease in seconds that began at start or later.
func leaseDeadline(start time.Duration, lease uint32) time.Duration {
	return start + seconds(lease) - margin(seconds(lease))
}

// renewalInterval returns the time between renewals. It is capped because a holder learns only from a renewal
// that its lock was broken.
func renewalInterval(lease time.Duration) time.Duration { return min(lease, MaxLease) / 3 }

// warningLead returns how long before the lease deadline Do cancels its function's context.
func warningLead(lease time.Duration) time.Duration { return min(lease/5, 2*time.Second) }

// newLock creates and registers the Lock for a granted acquire. Requires c.mu.
func (k *acquisition) newLock() *Lock {
	l := &Lock{
		c: k.c, key: k.key, token: k.reply.Token, owner: k.owner, slot: uint16(k.reply.Slot), generation: k.generation,
		lease: k.keepLease, renews: k.renew, guardsJob: k.guardsJob, results: k.results,
		validUntil: k.validUntil, nextRenewal: k.leaseStart + renewalInterval(seconds(k.keepLease)),
		grantedInEvent: k.c.cfg.hookRunner.running.Load(),
	}
	if k.atLeast > 0 {
		l.holdUntil = k.grantedAt + k.atLeast
	}
	if !k.partOfSet {
		l.startMaximum(k.grantedAt, k.atMost)
	}

	l.handler = l
	k.c.locks[l.token] = l
	l.arm()
	return l
}

// Key returns the locked key.
func (l *Lock) Key() string { return l.key }

// Token returns the fencing token, which increases with every grant of any key. Pass it to the protected
// resource so that it can reject writes from earlier holders.
func (l *Lock) Token() uint64 { return l.token }

// Slot returns the lowest number from 0 that no other holder of the key had when this lock was granted. It is
// below the limit of [WithLimit], and 0 for an exclusive lock. The holders of a semaphore are fenced per slot.
func (l *Lock) Slot() int { return int(l.slot) }

func (l *Lock) grantRef() grantRef { return grantRef{l.key, l.token, l.generation, l.results} }

// Owner returns the correlation ID of the acquire that obtained this lock, as shown to operators. It
// confers no authority over the lock.
func (l *Lock) Owner() uint64 { return l.owner }

// Lease returns how long the cluster keeps the lock after its last renewal.
func (l *Lock) Lease() time.Duration { return seconds(l.lease) }

// Expires returns the time at which the lock will count as lost unless it is renewed first. This is earlier
// than the time at which the cluster may grant the key to another client. Call Expires again instead of
// storing the result, because a [time.Time] does not account for system suspend.
func (l *Lock) Expires() time.Time {
	now := time.Now() // read first, so that a pause between the two reads makes the result early, not late
	left := l.timeLeft()
	if left <= 0 {
		l.markTold()
	}
	return now.Add(left)
}

// timeLeft returns the time until the lock counts as lost. It is not positive once the lock has ended.
func (l *Lock) timeLeft() time.Duration {
	l.c.lock()
	defer l.c.unlock()

	left := l.heldUntil() - l.c.now()
	if l.state != held {
		left = min(left, 0)
	}
	return left
}

// Lost returns a channel that is closed when the lock is no longer known to be held: its lease expired
// without a renewal, the cluster reported that the grant has ended, it reached the limit of [WithAtMost], or the
// client was closed. [Lock.Release] does not close it.
func (l *Lock) Lost() <-chan struct{} {
	l.markTold()

	l.c.lock()
	defer l.c.unlock()

	// The channel is made on demand, so that a lock that does not use it allocates none.
	if l.lostCh == nil {
		l.lostCh = make(chan struct{})
		if l.state == lost {
			close(l.lostCh)
		}
	}
	return l.lostCh
}

// Err returns nil while the lock is held, [ErrReleased] after [Lock.Release], and otherwise [ErrLost] or
// [ErrClosed]. Unlike [Lock.Lost] it reads the clock, so it is accurate immediately after a process pause.
//
// At the limit of [WithAtMost], the error wraps [ErrLost] and names the limit: match it with [errors.Is], not ==.
func (l *Lock) Err() error {
	err := l.check()
	if err != nil {
		l.markTold()
	}
	return err
}

// check is Err for the client's own use, which tells the program nothing.
func (l *Lock) check() error {
	l.c.lock()
	defer l.c.unlock()
	l.checkExpiry(l.c.now())
	return l.stateErr()
}

// Context returns a context that is cancelled when the lock is lost or released. [context.Cause] then
// returns [ErrReleased], [ErrLost] or [ErrClosed]. The context has no deadline, because renewals extend the
// lease. It is independent of the context passed to [Client.Acquire]; use [Client.Do] for one that is
// cancelled with either.
//
// At the limit of [WithAtMost], the cause wraps [ErrLost] and names the limit: match it with [errors.Is], not ==.
func (l *Lock) Context() context.Context {
	l.markTold()
	return l.context()
}

// context is Context for the client's own use, which tells the program nothing.
func (l *Lock) context() context.Context {
	l.c.lock()
	defer l.c.unlock()

	if l.ctx == nil {
		l.ctx, l.cancel = context.WithCancelCause(l.withGrant(context.Background()))
		if l.state != held {
			cancel := l.cancel
			cause := l.stateErr()
			l.c.afterUnlock(func() { cancel(cause) })
		}
	}
	return l.ctx
}

// checkExpiry marks the lock as lost if its lease deadline or its maximum hold time has passed. Requires c.mu.
func (l *Lock) checkExpiry(now time.Duration) {
	if l.maximum != nil {
		l.maximum.check(now)
	}
	if l.state == held && now >= l.validUntil {
		l.lose(errLeaseExpired)
	}
}

// lose marks the lock as lost and logs why. Requires c.mu.
func (l *Lock) lose(why error) {
	l.lostReason = why
	l.finish(lost)
	l.c.logLocked(slog.LevelWarn, "lock lost", "key", l.key, "token", l.token, "reason", why)
}

// lostUnderJob reports whether the lock is lost for its caller, while its grant may live on under a running job. A
// grant outlives an outage of the cluster and Close, so renewals keep other holders out until that job ends.
// Requires c.mu.
func (l *Lock) lostUnderJob() bool { return l.state == lost && l.mayHaveJob() && !l.endedOnServer }

// renewable reports whether a renewal may be sent. Requires c.mu.
func (l *Lock) renewable() bool { return l.state == held || (l.lostUnderJob() && l.renews) }

// forget removes a lock that is neither held nor lost under a job from the client. Requires c.mu.
func (l *Lock) forget() {
	if l.c.locks[l.token] == l { // another cluster may have issued the same token since
		delete(l.c.locks, l.token)
	}
	l.c.timers.unschedule(&l.timer)

	// The timer of a maximum hold that has passed is left to fire. Lock.Err may have noticed the limit first, and only
	// the timer drops a renewal in flight.
	if m := l.maximum; m != nil && l.c.now() < m.end {
		l.c.timers.unschedule(&m.timer)
	}
}

// finish moves a held lock to its final state. Later calls do nothing. Requires c.mu.
func (l *Lock) finish(how lockState) {
	if l.state != held {
		return
	}

	c := l.c
	l.state = how
	isLost := how == lost
	cause := l.stateErr()
	if l.lostCh != nil && isLost {
		close(l.lostCh)
	}
	if isLost {
		c.reportLost(l, l.endReason())
	}

	if l.lostUnderJob() {
		l.warnWhileRenewed()
	} else {
		l.forget()
	}

	// Cancelling a context can run the caller's code, so it waits until c.mu is unlocked.
	if cancel := l.cancel; cancel != nil {
		c.afterUnlock(func() { cancel(cause) })
	}
	if stopJob := l.onNearExpiry; stopJob != nil && isLost {
		c.afterUnlock(stopJob)
	}
	l.onNearExpiry = nil
}

// notifyNearExpiry arranges for f to be called once, when the lock is about to expire or is lost. It also
// records that a Do or Campaign function is starting under the lock.
func (l *Lock) notifyNearExpiry(f func()) {
	l.c.lock()
	defer l.c.unlock()
	if l.state != held {
		l.c.afterUnlock(f)
		return
	}

	l.onNearExpiry = f
	l.guardsJob = true
	l.underFunction = true
	l.arm()
}

// stateErr returns the result of Err without reading the clock. Requires c.mu.
func (l *Lock) stateErr() error {
	switch {
	case l.state == held:
		return nil
	case l.state == released:
		return ErrReleased
	case l.lostReason == nil: // only Close loses a lock without a reason
		return ErrClosed
	case errors.Is(l.lostReason, errMaximumHold):
		return l.endReason() // other losses stay a bare ErrLost, which programs may compare with ==
	}
	return ErrLost
}

// endReason returns stateErr together with the reason for a loss. Requires c.mu.
func (l *Lock) endReason() error {
	if l.lostReason != nil {
		return joined{ErrLost, l.lostReason}
	}
	return l.stateErr()
}

// notHeld returns the error for renewing a lock that has ended. Requires c.mu.
func (l *Lock) notHeld() error { return newError("keep", l.key, ErrNotHeld, l.endReason()) }

// Release cancels the lock's [Lock.Context] and releases the lock. It waits up to 5 s, following leader
// changes. If that time passes or ctx is done first, Release returns and the client keeps trying in the
// background until a leader answers or the client is closed. So it does for a lost lock, whose grant may have
// outlived an outage.
//
// Release returns:
//   - nil if this call ended the grant;
//   - [ErrNotHeld] if the lock was already lost or released, even if ctx is done;
//   - [ErrUnavailable] if nothing could be sent;
//   - [ErrIndeterminate] if the lock may have been released.
//
// In every case the caller no longer holds the lock.
//
// If the reply to a release is lost, the retry finds nothing to release. Within the lease this counts as
// success, because only this call, an operator or another user of the token can have ended the grant. After
// that the lease may have expired first, so Release returns ErrNotHeld with the cause [ErrRepeated].
//
// If time remains of [WithAtLeast], Release is [Lock.ReleaseAfter] with that time.
func (l *Lock) Release(ctx context.Context) error {
	start := l.c.now()
	err := l.release(ctx, start, l.holdUntil)
	l.c.reportDone(wire.OpRelease, l.key, start, err)
	return err
}

// ReleaseAfter is like [Lock.Release], but the key stays taken for d, up to 24 h. It does not wait for that
// time: the token stops working at once, and the cluster frees the key later. d replaces [WithAtLeast], so 0
// frees the key immediately. So does a negative d, such as the time until a moment that has passed.
//
// If d is too long for the client or the cluster, the error is [ErrRefused], and the client does not release the key early
// instead. The lock is no longer renewed, and the key is free when its lease ends or after
// [Client.ReleaseToken]. Under [Client.DoAll], a d over 24 h leaves the lock held until the function returns.
func (l *Lock) ReleaseAfter(ctx context.Context, d time.Duration) error {
	start := l.c.now()
	err := checkDelay(d)
	if err != nil {
		l.leaveToExpire()
		err = newError("release", l.key, ErrRefused, err)
	} else {
		err = l.release(ctx, start, start+max(d, 0))
	}
	l.c.reportDone(wire.OpRelease, l.key, start, err)
	return err
}

// leaveToExpire ends the renewals of a lock whose release was refused. A deferred release is never repeated, so nothing
// else would end the lock.
func (l *Lock) leaveToExpire() {
	l.c.lock()
	defer l.c.unlock()
	if l.underFunction {
		return
	}

	l.renews = false
	l.minimumDue = false
	l.guardsJob = false
	if l.renewCall != nil {
		l.c.dropCall(l.renewCall, ErrNotHeld) // it may be waiting for a leader, and would then start a whole new lease
	}
	if l.state == lost {
		l.forget()
		l.c.signalIfIdle()
	}
}

// release ends the lock, and waits for a release that keeps the key taken until holdUntil.
func (l *Lock) release(ctx context.Context, now, holdUntil time.Duration) error {
	c := l.c
	t := c.tickets.get()
	k := t.call.asRelease(l.grantRef(), holdUntil, now, now+transportTimeout)
	k.c = c
	k.lock = l
	k.onSettle = (*call).onReleaseDone

	loss := l.beginRelease(k)
	err := c.await(ctx, k)
	if loss != nil {
		// The caller must learn that its work was unprotected, whatever became of the release or of ctx.
		return newError("release", l.key, ErrNotHeld, loss)
	}

	if err == nil {
		c.tickets.put(t)
	}
	return err
}

// onReleaseDone is the onSettle of a Lock's release. It reinterprets or follows up a failure. Requires c.mu.
func (k *call) onReleaseDone() {
	if k.kind == nil {
		return
	}

	c := k.c
	l := k.lock
	notHeld := errors.Is(k.kind, ErrNotHeld)
	switch {
	case notHeld && k.retried && c.now() < l.validUntil:
		// The lease cannot have expired yet, so an earlier attempt has ended the grant. That is a success.
		k.kind = nil
		k.cause = nil
	case notHeld && !k.retried && l.state == released:
		c.reportLost(l, joined{ErrLost, errNotHolder}) // no renewal had noticed it
	case k.unanswered() && !c.closed:
		c.releaseInBackground(l.grantRef(), k.holdUntil) // another client may be waiting for the key
	}
}

// beginRelease ends the lock locally and submits or rejects k, its release. If it submits k for a lost lock, it
// returns the reason for the loss.
func (l *Lock) beginRelease(k *call) (loss error) {
	c := l.c
	c.lock()
	defer c.unlock()
	l.checkExpiry(k.start)

	if l.lostUnderJob() && (k.start < l.validUntil || c.closed) {
		// The grant has been renewed since its loss, or the program is shutting down. Wait briefly for the reply,
		// because the program may exit on the error.
		k.deadline = k.start + closeTimeout
		c.submit(k)
		l.markEnded(nil) // after submit, or a closed client would be idle and terminate
		return l.endReason()
	}

	if l.state != held {
		grantMayRemain := l.state == lost && !l.endedOnServer
		if grantMayRemain && !c.closed {
			l.markEnded(nil)
			c.releaseInBackground(l.grantRef(), k.holdUntil)
		}
		k.reject(ErrNotHeld, l.endReason())
		return nil
	}

	l.finish(released)
	if l.cancel == nil { // Lock.Context was never called, so there is no work to stop first
		c.submit(k)
		return nil
	}
	c.afterContextsDone(func() { c.submit(k) })
	return nil
}
