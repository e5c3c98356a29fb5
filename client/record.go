package client

// This file records the success of a scheduled run. It is the rule once-record in wire/PROTOCOL.md.

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// recordPause is the time between two reports of a success. A leader that is full answers at once.
const recordPause = 250 * time.Millisecond

var errRecordTooLate = errors.New("the lock and the period had both ended when the leader was reached")

// recordSuccess implements clienthook.RecordSuccess. Unlike Lock.Release, it renews the lock until a leader has answered,
// because the key must keep the waiters out until the success is recorded.
func (l *Lock) recordSuccess(ctx context.Context, success jobs.Success) (broken bool, err error) {
	c := l.c
	validUntil := l.beginRecording()

	attemptCtx := ctx
	if success.AwaitsAttempt {
		attemptCtx = context.WithoutCancel(ctx)
	}

	mayHaveReleased := false // an attempt has had no answer
	for {
		now := c.now()
		k := new(call).asRelease(l.grantRef(), now+success.Delay, now, now+transportTimeout)
		k.run = &scheduledRun{success.Run, success.At}
		err := c.request(attemptCtx, k, checkDelay(success.Delay))
		if err != nil && attemptCtx.Err() != nil {
			return false, err // k may be in flight, so its fields must not be read
		}
		mayHaveReleased = mayHaveReleased || k.retried || errors.Is(err, ErrIndeterminate)

		switch {
		case err == nil:
			c.lock()
			l.endRecording()
			c.unlock()
			// After the lease deadline, the grant may have expired while the report waited for a leader.
			wasGone := k.reply.Op == wire.OpDone
			return wasGone && !mayHaveReleased && c.now() < validUntil, nil
		case errors.Is(k.kind, ErrNotHeld) && k.cause == nil: // the leader's N, and not a replaced cluster
			return false, errRecordTooLate
		case !k.unanswered() && !errors.Is(err, ErrBusy), c.now() >= success.At+success.Limit:
			return false, err
		}

		select {
		case <-time.After(recordPause):
		case <-ctx.Done():
			return false, err
		}
	}
}

// beginRecording lifts the limits that concerned the job, which has ended. It returns the lease deadline.
func (l *Lock) beginRecording() (validUntil time.Duration) {
	l.c.lock()
	defer l.c.unlock()

	l.recording = true
	l.onNearExpiry = nil
	if l.maximum != nil {
		l.c.timers.unschedule(&l.maximum.timer)
		l.maximum = nil
		l.renews = true // the limit may have passed since the job ended
		l.arm()
	}
	return l.validUntil
}

// endRecording ends a lock whose grant the report has ended, or may have. That is no loss. Requires c.mu.
func (l *Lock) endRecording() {
	l.finish(released)
	l.markEnded(nil)
}
