package client

// The states of an acquire, all guarded by Client.mu:
//
//	start -> waiting -> queued -> possiblySent -> granted -> collect -> settled
//
// Client.assignCalls gives it a session, session.encode writes it, and session.dispatch reads its reply. A Moved
// reply, or a session that ends before any byte was sent, returns it to waiting. Every other failure goes to
// acquisition.endAttempt, which settles it or, with WithRetry, leads through backingOff to a new attempt or through
// confirming to a timeout. doc.go lists the ways in which a call ends.

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// An acquisition is the call of an acquire, with the state that outlasts its attempts and that of its grant.
type acquisition struct {
	call
	renew     bool // the lock renews itself
	guardsJob bool // see Lock.guardsJob
	retry     bool // see WithRetry
	partOfSet bool // one key of AcquireAll, which starts the minimum and maximum hold times itself
	limit     uint32
	value     string
	keepLease uint32        // of the lock's renewals, in seconds; the call's lease also covers atLeast
	atLeast   time.Duration // see WithAtLeast
	atMost    time.Duration // see WithAtMost

	cancelDeadline time.Duration // when to stop waiting for the reply to a cancel
	takenUntil     time.Duration // the latest time at which a grant to any attempt can expire
	orphans        []*orphan     // its indeterminate attempts
	orphanCause    error         // why the latest of them was indeterminate
	confirmAt      time.Duration // all attempts have left the queue by this time

	grantedAt  time.Duration // when the grant was read
	validUntil time.Duration // the lease deadline
	leaseStart time.Duration // the earliest time at which the server can have started the lease
	renewal    *call         // see renewGrant
}

// TryAcquire is like [Client.Acquire] but makes one immediate attempt and never queues. It returns
// [ErrTimeout] if the key is held. Finding a leader may take up to 5 s.
func (c *Client) TryAcquire(ctx context.Context, key string, opts ...AcquireOption) (*Lock, error) {
	return c.Acquire(ctx, key, append(opts[:len(opts):len(opts)], WithWait(0))...)
}

// Acquire waits until key is free and returns a [Lock], which the caller must release. Waiters are served
// in the order in which they reach the leader. Locks are not reentrant: if this client already holds the
// key, Acquire waits like any other caller. If a "holdfast lock" that runs this program holds the key, the error is
// [ErrRefused].
//
// [ErrTimeout], [ErrBusy], [ErrRefused], [ErrUnavailable], [ErrClosed] and ctx.Err() all mean that the lock
// was definitely not granted. [ErrIndeterminate] means that it may have been: the caller must not enter the
// critical section, and [Error.TakenUntil] says how long the key may stay locked. An indeterminate error
// never matches one of the definite errors, whatever caused it. A leader that fails while Acquire waits is
// such a cause; pass [WithRetry] to keep waiting at the next leader, and see there what a timeout then means.
//
// Acquire returns within the wait (see [WithWait]) plus 5 s for the transport, and within 500 ms after ctx
// is done.
func (c *Client) Acquire(ctx context.Context, key string, opts ...AcquireOption) (lock *Lock, err error) {
	t := c.tickets.get()
	c.start(ctx, t, key, opts)

	for lock == nil && err == nil { // repeats if a grant expired and a new attempt follows
		select {
		case <-t.call.done:
		case <-ctx.Done():
			// The call signals once the outcome of the cancel is known, or after cancelGrace.
			t.abandon(ctx.Err(), cancelGrace)
			<-t.call.done
		}
		lock, err = t.collect(ctx)
	}

	if lock != nil {
		c.tickets.put(t) // only after a success: a session may still refer to a failed call
	}
	return lock, err
}

// Submit starts an acquire and returns immediately, so that one goroutine can have thousands in flight.
// Each costs less than 1 KB and no goroutine. Options, errors and timeouts are the same as for
// [Client.Acquire].
//
// Collect the grant with [Ticket.Result]. The client releases a grant that is still uncollected when its
// lease expires or when the wait plus 5 s has passed since Submit, whichever comes first. The result is then
// [ErrIndeterminate], even with [WithRetry].
//
// Each connection carries up to 8192 unanswered acquires. Further ones queue in the client; see
// [WithSessions].
func (c *Client) Submit(key string, opts ...AcquireOption) *Ticket {
	t := newTicket(make(chan struct{}))
	c.start(context.Background(), t, key, opts)
	return t
}

// start initializes an empty ticket and submits its acquire. If the arguments are invalid, ctx is already done or
// the client is closed, it settles the ticket immediately.
func (c *Client) start(ctx context.Context, t *Ticket, key string, opts []AcquireOption) {
	now := c.now()
	k := &t.call
	k.c = c
	k.op = wire.OpAcquire
	k.key = key
	k.start = now
	k.acquire = k

	config, err := newAcquireConfig(key, opts)
	k.renew = config.renew
	k.guardsJob = config.guardsJob
	k.lease = wholeSeconds(config.firstLease())
	k.keepLease = wholeSeconds(config.lease)
	k.retry = config.retry
	k.partOfSet = config.partOfSet
	k.limit = config.wireLimit()
	k.value = config.value
	k.atLeast = config.atLeast
	k.atMost = config.atMost
	k.results = config.results
	if config.run != nil && config.run.Key == key {
		k.run = config.run
	}
	if config.listed {
		k.run = &scheduledRun{Run: jobs.Run{Key: key, CalledAt: now}}
		k.results = &jobs.Reporter{Key: key, Scheduled: true}
	}

	// Both deadlines are fixed here, and hold across redirects and new attempts.
	k.waitEnd = now + config.wait
	k.deadline = now + config.wait + transportTimeout

	var enclosing []enclosingGrant
	if k.relay == nil { // a gateway's callers are other programs
		enclosing = c.enclosingGrants(key)
	}

	ctxErr := ctx.Err() // outside c.mu: a custom context may call into this client
	c.lock()
	defer c.unlock()
	switch {
	case err != nil:
		k.reject(ErrRefused, err)
	case ctxErr != nil:
		k.reject(ctxErr, nil)
	case c.closed:
		k.reject(ErrClosed, nil)
	case len(enclosing) > 0:
		k.submitUnlessEnclosed(enclosing)
	default:
		c.submit(&k.call)
	}
}

// checkDeadline handles the timer of an acquire that is not waiting to be sent. Requires c.mu.
func (k *acquisition) checkDeadline(now time.Duration) {
	c := k.c
	switch k.state {
	case possiblySent:
		k.checkReplyDeadline(now)
	case granted: // the caller has not collected the grant yet
		if now < k.deliverBy() {
			c.timers.schedule(&k.timer, k.deliverBy())
			return
		}
		k.discardGrant(errLateGrant)
	case backingOff: // the pause before the next attempt is over
		c.enqueue(&k.call)
		c.assignCalls(now)
	case confirming: // the deadline has come before the leader has ruled out every earlier attempt
		k.endUnconfirmed(ErrTimeout, k.cause)
	}
}

// checkReplyDeadline handles the timer of an acquire that may have been sent and has no reply. Requires c.mu.
func (k *acquisition) checkReplyDeadline(now time.Duration) {
	c := k.c
	callerAwaitsCancel := k.abandonErr != nil && k.kind == nil
	if callerAwaitsCancel {
		if now < min(k.cancelDeadline, k.deadline) {
			c.timers.schedule(&k.timer, min(k.cancelDeadline, k.deadline))
			return
		}
		// Let the caller return, without settling the call. The session stays open because other calls use it; a
		// grant that still arrives is released.
		k.kind = ErrIndeterminate
		k.cause = k.abandonErr
		sessionEnd := max(k.deadline, now+pauseTolerance) // the abort below may be postponed
		k.mayHoldUntil(k.latestExpiry(sessionEnd))
		k.notify()
	}

	if now < k.deadline {
		longWaitEnded := k.waitSent > MaxWait && now >= k.waitEnd
		if longWaitEnded && k.abandonErr == nil {
			k.session.cancel(k.owner) // over hours, the server's clock may fall behind by more than transportTimeout
		}
		c.timers.schedule(&k.timer, k.deadline)
		return
	}

	if c.timers.postponeAfterPause(&k.timer, now) {
		return
	}
	// The protocol requires the client to close exactly this session. Its calls, this one included, are
	// settled once the writer knows which bytes were sent and the reader has drained the replies.
	k.session.abort(errNoReply)
}

// latestExpiry returns the latest time at which a grant to this unanswered acquire can expire. end is when
// its session closes; the request may arrive until then. The server started the wait after sentAt, and it
// dequeues the request as soon as it sees a cancel or the end of the session.
func (k *acquisition) latestExpiry(end time.Duration) time.Duration {
	return max(end, k.sentAt+k.waitSent) + seconds(k.lease)
}

// mayHoldUntil records that a grant to the current attempt may last until end.
func (k *acquisition) mayHoldUntil(end time.Duration) { k.takenUntil = max(k.takenUntil, end) }

// abandon aborts an acquire whose caller has stopped waiting, for the reason why. If the request may have
// been sent, abandon sends a cancel and waits up to grace for the reply. Requires c.mu.
func (c *Client) abandon(k *acquisition, why error, grace time.Duration) {
	if k.abandonErr != nil || k.state == settled {
		return
	}

	k.abandonErr = why
	switch k.state {
	case possiblySent:
		k.cancelDeadline = c.now() + grace
		k.session.cancel(k.owner)
		c.timers.schedule(&k.timer, min(k.cancelDeadline, k.deadline))
	case granted:
		k.discardGrant(why)
	default: // no attempt is in flight
		var cause error
		if !c.anyUsable() {
			cause = c.whyNoLeader()
		}
		k.settleUnsent(why, cause)
	}
}

// collect is the final validity check before a grant is returned. Under the mutex, it decides once whether
// to deliver the grant or to discard it because the context, the deadline or the lease has expired. A
// discarded grant is released by its token, and its session stays open. collect returns neither a lock nor
// an error if a new attempt follows, which happens only for Acquire.
func (t *Ticket) collect(ctx context.Context) (*Lock, error) {
	k := &t.call
	c := k.c
	ctxErr := ctx.Err() // outside c.mu: a custom context may call into this client
	c.lock()
	defer c.unlock()
	now := c.now()

	offered := k.state == granted && k.renewal == nil
	if offered {
		switch {
		case ctxErr != nil:
			c.abandon(k, ctxErr, 0)
		case now >= k.deliverBy():
			k.discardGrant(errLateGrant)
		case k.generation != c.generation:
			k.discardGrant(c.replacedErr)
		case c.closed:
			k.discardGrant(ErrClosed)
		default:
			k.settle(nil, nil)
			t.lock = k.newLock()
		}
	}

	// An abandoned call whose cancel is unanswered has a result although it is not settled.
	hasResult := k.state == settled || k.kind != nil
	if !hasResult {
		k.signaled = false // the caller has received the signal, and waits for another
		return nil, nil
	}

	if t.lock == nil && t.err == nil { // keep the first error: an abandoned call may still be updated
		t.err = k.failure(now)
	}
	if c.cfg.hooks.Done != nil && !t.reported {
		t.reported = true
		c.afterUnlock(func() { c.reportDone(k.op, k.key, k.start, t.err) })
	}
	return t.lock, t.err
}
