package client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// Locks is the set of locks granted by [Client.AcquireAll]. The set is lost as soon as one of its locks is.
// The others stay held while the caller stops, so always call [Locks.Release]. Locks is safe for concurrent
// use.
type Locks struct {
	locks     []*Lock // sorted by key; constant once AcquireAll has returned
	ctx       context.Context
	cancel    context.CancelCauseFunc
	lostCh    chan struct{}
	closeLost func()
	told      sync.Once // see markTold
}

func newLocks() *Locks {
	s := &Locks{lostCh: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.closeLost = sync.OnceFunc(func() { close(s.lostCh) })
	return s
}

// add appends l, whose end then ends the set.
func (s *Locks) add(l *Lock) {
	s.locks = append(s.locks, l)
	ctx := l.context()
	context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if !errors.Is(cause, ErrReleased) {
			s.closeLost()
		}
		s.cancel(cause)
	})
}

// All returns the locks, sorted by key.
func (s *Locks) All() []*Lock { return slices.Clone(s.locks) }

// Token returns the fencing token for key, or 0 if key is not in the set. Fence each resource with the token
// of its own key.
func (s *Locks) Token(key string) uint64 {
	i, found := slices.BinarySearchFunc(s.locks, key, func(l *Lock, key string) int { return strings.Compare(l.Key(), key) })
	if !found {
		return 0
	}
	return s.locks[i].Token()
}

// Context returns a context that is cancelled when any of the locks is lost or released, with the same cause
// as its [Lock.Context].
func (s *Locks) Context() context.Context {
	s.markTold()
	return s.ctx
}

// Lost returns a channel that is closed when any of the locks is lost. [Locks.Release] does not close it.
func (s *Locks) Lost() <-chan struct{} {
	s.markTold()
	return s.lostCh
}

// Err returns nil while all of the locks are held. Otherwise it returns the [Lock.Err] of a lost lock, or
// [ErrReleased] if none was lost. Like Lock.Err, it reads the clock.
func (s *Locks) Err() error {
	err := s.check()
	if err != nil {
		s.markTold()
	}
	return err
}

// check is Err for the client's own use, which tells the program nothing.
func (s *Locks) check() error {
	var result error
	for _, l := range s.locks {
		if err := l.check(); errors.Is(err, ErrReleased) {
			result = err
		} else if err != nil {
			return err
		}
	}
	return result
}

// firstLost returns a lock that is no longer held, or nil. It must not be called once a lock has been released.
func (s *Locks) firstLost() *Lock {
	for _, l := range s.locks {
		if l.Err() != nil {
			return l
		}
	}
	return nil
}

// Expires returns the earliest [Lock.Expires] of the locks.
func (s *Locks) Expires() time.Time {
	earliest := s.locks[0].Expires()
	for _, l := range s.locks[1:] {
		if at := l.Expires(); at.Before(earliest) {
			earliest = at
		}
	}
	return earliest
}

// Release cancels [Locks.Context] and calls [Lock.Release] on all of the locks concurrently. It joins their
// errors, each of which names its key.
func (s *Locks) Release(ctx context.Context) error {
	return errors.Join(s.releaseEach(ctx, (*Lock).Release)...)
}

// releaseEach returns the result of release for each lock.
func (s *Locks) releaseEach(ctx context.Context, release func(*Lock, context.Context) error) []error {
	cause := s.check()
	if cause == nil {
		cause = ErrReleased
	}
	s.cancel(cause) // before another client can acquire any of the keys

	errs := make([]error, len(s.locks))
	var wg sync.WaitGroup
	for i, l := range s.locks {
		wg.Go(func() { errs[i] = release(l, ctx) })
	}
	wg.Wait()
	return errs
}

// releaseUnused releases a lock under which no work was done.
func releaseUnused(l *Lock, ctx context.Context) error { return l.ReleaseAfter(ctx, 0) }

// run calls f under the locks and then releases them, as Lock.run does for one.
func (s *Locks) run(ctx context.Context, f func(context.Context, *Locks) error) (err error) {
	inner, cancel := context.WithCancelCause(ctx)
	release := releaseUnused // until f starts
	defer func() {
		// Cancel whatever f left running before another client can acquire a key.
		go cancel(nil) // ctx is the caller's implementation and may block
		<-inner.Done()

		for i, releaseErr := range s.releaseEach(context.WithoutCancel(ctx), release) {
			l := s.locks[i]
			if revealsLoss(releaseErr) || l.delayRefused(releaseErr) {
				err = errors.Join(err, releaseErr)
			} else if releaseErr != nil {
				l.c.logUnlocked(slog.LevelWarn, releaseUnconfirmedMessage, "key", l.Key(), "token", l.Token(), "err", releaseErr)
			}
		}
	}()

	for _, l := range s.locks {
		l.notifyNearExpiry(func() { go cancel(l.stopCause()) })
	}
	if s.Err() != nil {
		return nil // the release reports which lock was lost
	}

	release = (*Lock).Release
	return f(inner, s)
}
