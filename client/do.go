package client

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"
)

// Do acquires key, calls f, and releases the lock after f returns, however long that takes. [Token] returns
// the fencing token from f's context. Do keeps waiting through leader failures; see [WithRetry].
//
// That context is cancelled when ctx is done, or when the lock is about to expire because it could not be
// renewed. The cancellation comes a fifth of the lease (at most 2 s) before the lock is lost, to give f
// time to stop. If f runs on, the client still tries to renew the grant, so that no other holder starts beside f
// after an outage of the cluster or [Client.Close]. The lock stays lost for the caller. An f that never returns thus
// keeps the key, so the client logs a warning one lease after the loss, and then at doubling intervals of up to 5 min.
// [WithAtMost] ends those renewals.
//
// If the acquire fails, Do returns the error of [Client.Acquire] without calling f. Otherwise it returns
// f's error, joined with one that matches [ErrNotHeld] if the lock was lost before f returned. If the lock
// is lost before f can start, f is not called. A release that cannot reach a leader is logged and retried in
// the background, because f did its work under the lock. If the cluster refuses the delay that
// [WithAtLeast] needs, that error is joined too.
func (c *Client) Do(ctx context.Context, key string, f func(ctx context.Context) error, opts ...AcquireOption) error {
	l, err := c.Acquire(ctx, key, append(opts[:len(opts):len(opts)], forDo())...)
	if err != nil {
		return err
	}
	_, err = l.run(ctx, f)
	return err
}

// Campaign runs a leader election on key. Among all callers that campaign for the same key, one at a time
// has its lead function called, with the fencing token of its term. As with [Client.Do], lead's context is
// cancelled when ctx is done or shortly before the lock is lost. lead must then return promptly, or it will
// overlap with the next leader.
//
// If lead returns of its own accord or because ctx is done, Campaign releases the lock and returns lead's
// error. If the lock was about to expire or had been lost by then, even if only the release reveals that, Campaign
// discards the result and campaigns again.
//
// Campaign keeps trying while the cluster is unavailable or busy, and logs that. Between terms it returns only
// ctx.Err(), [ErrRefused], [ErrClosed], or an error that [WithLazyConnect] has deferred. [WithWait] has no effect.
//
// Pass [WithValue] to publish the leader's address, which others read with [Client.Holders] or [Client.Watch].
func (c *Client) Campaign(ctx context.Context, key string, lead func(ctx context.Context, token uint64) error, opts ...AcquireOption) error {
	opts = append(opts[:len(opts):len(opts)], WithWait(MaxWait), WithRetry())
	if c.logEnabled {
		done := make(chan struct{})
		defer close(done)
		go c.logOutages(key, done)
	}

	busy := errorStreak{of: ErrBusy}
	for {
		l, err := c.Acquire(ctx, key, opts...)
		if busy.warnsOf(err, c.now()) {
			c.logUnlocked(slog.LevelWarn, "still campaigning, the leader answers Busy", "key", key, "err", err)
		}

		switch {
		case err == nil:
			interrupted, err := l.run(ctx, func(ctx context.Context) error { return lead(ctx, l.token) })
			if !interrupted || ctx.Err() != nil {
				return err
			}
			c.logUnlocked(slog.LevelWarn, "lost leadership, campaigning again", "key", key, "token", l.token, "err", err)
		case ctx.Err() != nil:
			return &Error{Op: "campaign", Key: key, Kind: ctx.Err(), Cause: opaque{err}}
		case errors.Is(err, ErrRefused) || errors.Is(err, ErrClosed) || provesWrongSetting(err):
			return err
		default:
			c.logUnlocked(slog.LevelDebug, "not elected yet", "key", key, "err", err)
		}

		// Pause, because a server at capacity replies immediately and this would become a busy loop.
		select {
		case <-time.After(campaignPause/2 + rand.N(campaignPause/2)):
		case <-ctx.Done():
		}
	}
}

const (
	campaignPause      = 200 * time.Millisecond
	outageWarningAfter = 3 * time.Second
	outageWarningEvery = time.Minute
)

// errorStreak decides when a campaign or a watch warns that all its attempts end with one kind of error.
type errorStreak struct {
	of     error
	active bool
	warnAt time.Duration
}

// warnsOf records the result of an attempt, and reports whether a warning is due.
func (s *errorStreak) warnsOf(err error, now time.Duration) bool {
	switch {
	case !errors.Is(err, s.of):
		s.active = false
	case !s.active:
		s.active = true
		s.warnAt = now + outageWarningAfter
	case now >= s.warnAt:
		s.warnAt = now + outageWarningEvery
		return true
	}
	return false
}

// logOutages warns while acquires wait for a leader, because a campaign reports that in no other way.
func (c *Client) logOutages(key string, done <-chan struct{}) {
	warnAt := c.now() + outageWarningAfter
	tick := time.Tick(time.Second)
	for {
		select {
		case <-done:
			return
		case <-tick:
		}

		c.lock()
		if now := c.now(); c.anyUsable() {
			warnAt = now + outageWarningAfter
		} else if now >= warnAt && c.waiting.n > 0 {
			c.logLocked(slog.LevelWarn, "still campaigning, no leader reachable", "key", key, "err", c.whyNoLeader())
			warnAt = now + outageWarningEvery
		}
		c.unlock()
	}
}

// lockKey is the context key of the Lock that Token and Slot describe.
type lockKey struct{}

// withGrant returns a context for [Token] and [Slot].
func (l *Lock) withGrant(ctx context.Context) context.Context {
	return context.WithValue(ctx, lockKey{}, l)
}

// Token returns the fencing token stored in ctx by [Client.Do], [Client.Campaign] or [Lock.Context]. It
// returns 0 for any other context.
func Token(ctx context.Context) uint64 {
	if l, ok := ctx.Value(lockKey{}).(*Lock); ok {
		return l.token
	}
	return 0
}

// Slot is like [Token] but returns the [Lock.Slot].
func Slot(ctx context.Context) int {
	if l, ok := ctx.Value(lockKey{}).(*Lock); ok {
		return l.Slot()
	}
	return 0
}
