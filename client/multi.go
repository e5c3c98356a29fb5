package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// AcquireAll acquires every key or none, and returns [Locks], which the caller must release. It sorts the
// keys, ignores duplicates and acquires them one by one, so callers of AcquireAll cannot deadlock with each
// other. The keys it already has are unavailable to other callers while it waits for the rest, and are
// renewed meanwhile even with [WithoutRenewal].
//
// The options apply to each key, except that [WithWait] is the wait for all of them together, and that
// [WithAtLeast] and [WithAtMost] count from the grant of the last key. AcquireAll returns within that wait plus 5 s,
// and after a failure takes up to 5 s more to release its keys. That release is never delayed, because the caller did
// no work under them.
//
// The errors are those of [Client.Acquire] and name the key that failed. A definite error means that none of
// the keys is held for the caller. The error is [ErrIndeterminate] if one may be: its acquire was
// indeterminate, its release was not confirmed, or it was lost during the wait. With [WithRetry], such a loss
// makes AcquireAll start over for the rest of the wait.
func (c *Client) AcquireAll(ctx context.Context, keys []string, opts ...AcquireOption) (*Locks, error) {
	return acquireAll(ctx, keys, opts, func(string) (*Client, error) { return c, nil })
}

// DoAll is like [Client.Do] for several keys, which it acquires as [Client.AcquireAll] does. f's context is
// cancelled when ctx is done or when any of the locks is about to expire. Each key has its own fencing token;
// see [Locks.Token].
func (c *Client) DoAll(ctx context.Context, keys []string, f func(ctx context.Context, locks *Locks) error, opts ...AcquireOption) error {
	locks, err := c.AcquireAll(ctx, keys, append(slices.Clip(opts), WithRetry())...)
	if err != nil {
		return err
	}
	return locks.run(ctx, f)
}

// A multiAcquire is one call of AcquireAll.
type multiAcquire struct {
	keys    []string  // sorted and distinct
	clients []*Client // for each key
	opts    []AcquireOption
	config  acquireConfig
	waitEnd time.Duration // on the clients' clock

	grantedAt time.Duration // of the last key
}

// acquireAll checks every key and finds its client before it acquires the first one.
func acquireAll(ctx context.Context, keys []string, opts []AcquireOption, clientFor func(key string) (*Client, error)) (*Locks, error) {
	if len(keys) == 0 {
		return nil, newError("acquire", "", ErrRefused, errors.New("no keys, name at least one"))
	}

	m := multiAcquire{keys: slices.Compact(slices.Sorted(slices.Values(keys))), opts: slices.Clip(opts)}
	for _, key := range m.keys {
		var err error
		m.config, err = newAcquireConfig(key, opts)
		if err != nil {
			return nil, newError("acquire", key, ErrRefused, err)
		}
		c, err := clientFor(key)
		if err != nil {
			return nil, err
		}
		m.clients = append(m.clients, c)
	}

	m.waitEnd = m.clients[0].now() + m.config.wait
	var takenUntil time.Time // by the grants of earlier attempts
	for {
		locks, failure := m.attempt(ctx)
		if failure == nil {
			return locks, nil
		}

		if time.Now().Before(takenUntil) {
			failure = indeterminateUntil(failure, takenUntil, "a grant of an earlier attempt may remain")
		}

		// Only the loss of an earlier key is retried here. New attempts for a single key are up to Acquire.
		startOver := m.config.retry && errors.Is(failure, ErrLost) && m.waitLeft() > 0 && ctx.Err() == nil
		if !startOver {
			return nil, failure
		}
		takenUntil = failure.TakenUntil
		m.clients[0].logUnlocked(slog.LevelWarn, "lost a lock while waiting for another key, starting over", "key", failure.Key)
	}
}

func (m *multiAcquire) waitLeft() time.Duration { return max(m.waitEnd-m.clients[0].now(), 0) }

// attempt acquires the keys in order. On failure it releases those that it got.
func (m *multiAcquire) attempt(ctx context.Context) (*Locks, *Error) {
	locks := newLocks()
	failure := m.acquireEach(ctx, locks)

	// A loss cancels the acquire of the next key, so the loss is reported instead of that failure.
	if l := locks.firstLost(); l != nil {
		lost := newError("acquire", l.Key(), ErrIndeterminate, fmt.Errorf("%w while waiting for the other keys", l.Err()))
		if failure != nil {
			lost.TakenUntil = failure.TakenUntil
		}
		if errors.Is(l.Err(), ErrClosed) {
			lost.Scope = ScopeClient
		}
		failure = lost
	}

	if failure == nil {
		locks.startMaximum(m.grantedAt, m.config.atMost) // only now, so that reaching it never causes a new attempt
		context.AfterFunc(locks.ctx, locks.warnWhileRenewed)
		return locks, nil
	}

	// A definite error promises that no key is held for the caller, so it needs every release to be confirmed.
	for i, err := range locks.releaseEach(context.WithoutCancel(ctx), releaseUnused) {
		if l := locks.locks[i]; err != nil {
			longestLease := seconds(wholeSeconds(m.config.firstLease())) // m.complete may have extended an earlier key's
			until := time.Now().Add(longestLease)
			failure = indeterminateUntil(failure, until, fmt.Sprintf("the release of %q was not confirmed", l.Key()))
		}
	}
	return nil, failure
}

// acquireEach adds a lock for each key to locks, and stops waiting as soon as one of them is lost.
func (m *multiAcquire) acquireEach(parent context.Context, locks *Locks) *Error {
	// Once the wait has ended, each remaining key gets one immediate attempt. They share one allowance for
	// the transport.
	ctx, cancel := context.WithTimeout(parent, m.waitLeft()+transportTimeout)
	defer cancel()
	defer context.AfterFunc(locks.ctx, cancel)()

	for i, key := range m.keys {
		opts := append(m.opts, WithWait(m.waitLeft()), asPartOfSet())
		if i < len(m.keys)-1 {
			opts = append(opts, asEarlierKey())
		}
		l, err := m.clients[i].Acquire(ctx, key, opts...)
		if err != nil {
			failure := newError("acquire", key, err, nil)
			errors.As(err, &failure) // prefer the *Error in err
			allowanceUsedUp := errors.Is(failure.Kind, context.DeadlineExceeded) && parent.Err() == nil
			if allowanceUsedUp { // that deadline is not the caller's
				return newError("acquire", key, ErrUnavailable, errNoReply)
			}
			return failure
		}
		locks.add(l)
	}

	m.grantedAt = m.clients[0].now()
	if failure := m.complete(ctx, locks); failure != nil {
		return failure
	}
	if err := parent.Err(); err != nil {
		return newError("acquire", m.keys[len(m.keys)-1], err, nil)
	}
	return nil
}

// complete starts the minimum hold of all keys, now that the caller's work can start, and ends the renewals
// that the caller did not ask for.
func (m *multiAcquire) complete(ctx context.Context, locks *Locks) *Error {
	var extensions sync.WaitGroup
	errs := make([]error, len(locks.locks))
	for i, l := range locks.locks {
		earlierKey := i < len(locks.locks)-1 // the first lease of the last key covers the minimum
		extend := m.config.atLeast > 0 && earlierKey
		timeout := l.joinSet(locks, m.config, extend)
		if extend {
			extensions.Go(func() { errs[i] = l.extendToMinimum(ctx, timeout) })
		}
	}
	extensions.Wait()

	// Only a refusal fails the call here. An outage is no reason to skip the work, and attempt notices a lost lock.
	for _, err := range errs {
		if e, ok := errors.AsType[*Error](err); ok && errors.Is(e.Kind, ErrRefused) {
			return newError("acquire", e.Key, ErrRefused, minimumRefused(e.Cause))
		}
	}
	return nil
}

// joinSet undoes asPartOfSet. It returns how long AcquireAll may wait for the lease to be extended.
func (l *Lock) joinSet(set *Locks, config acquireConfig, extend bool) time.Duration {
	l.c.lock()
	defer l.c.unlock()

	now := l.c.now()
	l.set = set
	l.renews = config.renew
	l.minimumDue = extend
	if config.atLeast > 0 {
		l.holdUntil = now + config.atLeast
	}
	return min((l.validUntil-now)/2, transportTimeout) // the other half is left to deliver the lock
}

// extendToMinimum renews the lock for its minimum hold. Without a reply in time, it leaves that to a
// background renewal, unless ctx is done: the caller has then given up, or lost one of the keys.
func (l *Lock) extendToMinimum(ctx context.Context, timeout time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := l.keepNow(limited, l.c.now())

	l.c.lock()
	defer l.c.unlock()
	if l.minimumDue && l.state == held && ctx.Err() == nil {
		l.nextRenewal = l.c.now()
		l.arm()
	}
	return err
}

// indeterminateUntil returns failure as an indeterminate error whose TakenUntil is no earlier than until.
// why explains it if failure was definite.
func indeterminateUntil(failure *Error, until time.Time, why string) *Error {
	e := *failure
	if !errors.Is(e.Kind, ErrIndeterminate) {
		reason := describeFailure(e.Kind, e.Cause)
		e.Kind = ErrIndeterminate
		e.Cause = fmt.Errorf("%s, and %s", reason, why)
	}
	if until.After(e.TakenUntil) {
		e.TakenUntil = until
	}
	return &e
}
