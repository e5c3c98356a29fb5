package client

// This file runs the function of Do, Once and Campaign under its lock.

import (
	"context"
	"errors"
	"log/slog"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// run calls f under the lock and then releases it. interrupted reports whether f was told to stop because of the
// lock, or the lock was lost before its release.
func (l *Lock) run(ctx context.Context, f func(ctx context.Context) error) (interrupted bool, err error) {
	return l.releaseAfterCall(ctx, l.call(ctx, f))
}

// An ending says how a function under a lock has ended.
type ending struct {
	result jobs.Kind
	err    error // that the function has returned
}

// interrupted reports whether the lock was lost, or about to expire, before the function returned.
func (e ending) interrupted() bool {
	return e.result == jobs.NotStarted || e.result == jobs.Overran || e.result == jobs.Lost
}

// whyStopped returns the Error.Kind for a function that was told to stop.
func (e ending) whyStopped(ctx context.Context) error {
	if e.interrupted() {
		return ErrNotHeld
	}
	return ctx.Err()
}

// call calls f unless the lock is lost already, and notes the result for the lock's release. It releases the lock only
// if f panics.
func (l *Lock) call(ctx context.Context, f func(ctx context.Context) error) (end ending) {
	inner, cancel := context.WithCancelCause(l.withGrant(ctx))
	l.notifyNearExpiry(func() { go cancel(l.stopCause()) })

	panicked := false
	defer func() {
		if l.results != nil {
			l.results.RecordRun(jobs.Result{Kind: end.result}, l.token)
		}

		// Cancel whatever f left running before another client can acquire the key. cancel runs on its own
		// goroutine because it calls into ctx, a caller-supplied implementation that may block.
		go cancel(nil)
		<-inner.Done()
		if panicked {
			_ = l.Release(context.WithoutCancel(ctx))
		}
	}()

	if l.Err() != nil {
		return ending{result: jobs.NotStarted}
	}

	panicked = true
	end.result = jobs.Failed // stands after a panic
	err := f(inner)
	panicked = false
	return ending{l.resultOf(ctx, err), err}
}

// resultOf judges a function that has returned err. ctx is its caller's context. This is the rule once-result in
// wire/PROTOCOL.md.
func (l *Lock) resultOf(ctx context.Context, err error) jobs.Kind {
	lockErr := l.check()
	switch {
	case errors.Is(lockErr, errMaximumHold):
		return jobs.Overran
	case lockErr != nil || l.hasStoppedFunction():
		return jobs.Lost
	case ctx.Err() != nil:
		return jobs.Stopped
	case err != nil:
		return jobs.Failed
	}
	return jobs.Succeeded
}

// hasStoppedFunction reports whether the callback of notifyNearExpiry has been used. The cause of the function's context
// cannot tell, because that context inherits the loss of an enclosing lock.
func (l *Lock) hasStoppedFunction() bool {
	l.c.lock()
	defer l.c.unlock()
	return l.onNearExpiry == nil
}

// releaseAfterCall releases the lock, and returns the results of run.
func (l *Lock) releaseAfterCall(ctx context.Context, end ending) (interrupted bool, err error) {
	ctx = context.WithoutCancel(ctx)
	if end.result == jobs.NotStarted {
		return true, releaseUnused(l, ctx)
	}

	releaseErr := l.Release(ctx)
	switch {
	case revealsLoss(releaseErr):
		return true, errors.Join(end.err, releaseErr)
	case l.delayRefused(releaseErr):
		return end.interrupted(), errors.Join(end.err, releaseErr)
	case releaseErr != nil:
		l.c.logUnlocked(slog.LevelWarn, releaseUnconfirmedMessage, "key", l.key, "token", l.token, "err", releaseErr)
	}
	return end.interrupted(), end.err
}

const releaseUnconfirmedMessage = "release not confirmed, the key stays taken until a retry succeeds or its lease expires"

// revealsLoss reports whether err, from Release, means that the lock was lost before. With ErrRepeated, the release
// itself may have ended the grant.
func revealsLoss(err error) bool { return errors.Is(err, ErrNotHeld) && !errors.Is(err, ErrRepeated) }

// delayRefused reports whether err, from Release, means that the key will not stay taken as WithAtLeast asked.
func (l *Lock) delayRefused(err error) bool { return l.holdUntil != 0 && errors.Is(err, ErrRefused) }
