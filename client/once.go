package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/wire"
)

// Once completes a scheduled job on one of the machines that call it. It calls f as [Client.Do] does, unless the job has
// succeeded within the period, which is from 1 s to 24 h. The other callers wait meanwhile. They skip the job if f returns
// nil, and otherwise the next of them runs it. ran reports whether f was called, so a skip is false and nil.
//
// The period is how long a success is remembered, not how often the job runs; see "Choose the values" in
// docs/scheduled-jobs.md. "holdfast jobs" lists the job, and "holdfast lock --once" can share it. If a skipped call is
// probably the schedule's next tick, the client logs a warning, to slog's default logger if it has none.
//
// The default wait is an hour, or three runs that reach [WithAtMost] if that is longer. The options for a semaphore, a read
// lock, a minimum hold and manual renewal are refused.
//
// The errors are those of Do. A run is no success if ctx was done or the lock was about to expire before f returned,
// even if f returns nil. The error then matches ctx.Err() or [ErrNotHeld]. There are two more:
//   - [ErrUnknownRun]: f was not called, and the job may be complete or due.
//   - [ErrNotRecorded]: f has succeeded, but another caller may repeat it. In an outage, Once tries to record a success for
//     as long as its wait, at least a minute, or until ctx is done.
func (c *Client) Once(ctx context.Context, key string, period time.Duration, f func(ctx context.Context) error, opts ...AcquireOption) (ran bool, err error) {
	run := jobs.Run{Key: key, Period: period, CalledAt: c.now()}
	opts = append(slices.Clip(opts), forDo())
	wait, err := checkOnce(run, opts)
	if err != nil {
		return false, newError("once", key, ErrRefused, err)
	}

	results := &jobs.Reporter{Key: key, Scheduled: true}
	l, err := c.Acquire(ctx, key, append(opts, WithWait(wait), withRun(run), withResults(results))...)
	if err != nil {
		return false, c.endWithoutRun(run, err)
	}

	end := l.call(ctx, f)
	if end.result == jobs.Succeeded {
		success := jobs.Success{Run: run, At: c.now(), Limit: clientconf.RecordTime(wait), AwaitsAttempt: true}
		return true, l.completeOnce(ctx, success)
	}

	_, err = l.releaseAfterCall(ctx, end)
	if err == nil { // f was told to stop, and may have returned early
		err = &Error{Op: "once", Key: key, Kind: end.whyStopped(ctx), Cause: errStopped}
	}
	return end.result != jobs.NotStarted, err
}

var errStopped = errors.New("the job was told to stop, so no success is recorded and the next caller runs it")

// checkOnce validates the arguments of Once, and returns its wait.
func checkOnce(run jobs.Run, opts []AcquireOption) (wait time.Duration, err error) {
	a, err := newAcquireConfig(run.Key, opts)
	switch {
	case run.Period < MinLease || run.Period > MaxExtendedLease:
		err = fmt.Errorf("period %s is out of range, use %s to 24h", run.Period, MinLease)
	case len(run.Key) > jobs.MaxOnceKeyLen:
		err = fmt.Errorf("the key has %d bytes, and that of its marker is longer, use at most %d", len(run.Key), jobs.MaxOnceKeyLen)
	case a.shared || a.limit > 1:
		err = errors.New("a job runs on one machine at a time, remove WithShared or WithLimit")
	case a.atLeast > 0:
		err = errors.New("a minimum hold would keep the next caller from repeating a failed run, remove WithAtLeast or call Do")
	case a.listed:
		err = errors.New("such a job is always listed, remove WithListing")
	case !a.renew:
		err = errors.New("the key must stay taken until the success is recorded, remove WithoutRenewal")
	}

	if a.hasWait {
		return a.wait, err
	}
	return clientconf.OnceWait(a.atMost, 0, a.lease), err
}

// endWithoutRun returns the result of Once for an acquire that has failed. It is nil for a skip.
func (c *Client) endWithoutRun(run jobs.Run, err error) error {
	done, isDone := errors.AsType[*jobs.Done](err)
	refusal, isRefusal := errors.AsType[*wire.Refusal](err)
	switch {
	case isDone:
		c.warnOfNextTick(run, done)
		return nil
	case isRefusal && refusal.Code == wire.CodeUnknownRun:
		return newError("once", run.Key, ErrUnknownRun, errors.New(refusal.Reason+"; check the job, and run it again if it is not complete"))
	}
	return err
}

// nextTickInterval is the least time between two warnings of warnOfNextTick. A program that calls a job far more often than
// its period meets the condition at the end of each period.
const nextTickInterval = time.Minute

// warnOfNextTick warns if a skipped call is probably the schedule's next tick.
func (c *Client) warnOfNextTick(run jobs.Run, done *jobs.Done) {
	now := c.now()
	warning := done.NextTickWarning(now-run.CalledAt, run.Period, "the period")
	if warning == "" {
		return
	}

	c.lock()
	isTooSoon := now < c.nextTickAfter
	if !isTooSoon {
		c.nextTickAfter = now + nextTickInterval
	}
	c.unlock()
	if isTooSoon {
		return
	}

	// Unlike warnVisibly, this writes before it returns, because a program that cron has started exits right after a skip.
	message := "skipped the job, because another run has completed it; " + warning
	if c.cfg.hasLogger {
		c.log.Warn(message, "key", run.Key)
	} else {
		slog.Warn(defaultLoggerPrefix+message, "key", run.Key)
	}
}

// completeOnce records a success, and returns the result of Once.
func (l *Lock) completeOnce(ctx context.Context, success jobs.Success) error {
	notice := time.AfterFunc(transportTimeout, func() {
		l.c.lock()
		defer l.c.unlock()
		l.c.warnVisibly("the job has succeeded, and its key is renewed until a leader has recorded that",
			"key", l.key, "limit", success.Limit)
	})
	broken, err := l.recordSuccess(ctx, success)
	notice.Stop()

	if broken {
		return newError("once", l.key, ErrNotHeld, fmt.Errorf("%w while the job ran, but its success is recorded", ErrLost))
	}
	if err == nil {
		return nil
	}

	_ = l.Release(context.WithoutCancel(ctx)) // it goes on in the background
	return newError("once", l.key, ErrNotRecorded, opaque{err})
}
