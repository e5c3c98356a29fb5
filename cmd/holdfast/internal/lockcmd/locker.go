package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
)

// locker acquires the keys of one "holdfast lock". Tests substitute a fake for the client.
type locker interface {
	Acquire(ctx context.Context) (heldLock, error)
	// Cluster returns the cluster's name, or "" if it is unknown.
	Cluster() string
	Close()
}

// heldLock is a lock on one or more keys that is held for a running command.
type heldLock interface {
	supervise.Lock
	Grants() map[string]grantID
	// ReleaseAfter releases every key but keeps it taken for delay. The error matches client.ErrNotHeld if
	// one of them was already lost.
	ReleaseAfter(ctx context.Context, delay time.Duration) error
}

// grantID identifies the grant of one key.
type grantID struct {
	token, owner uint64
	slot         int
}

// clientLocker implements locker with the real client.
type clientLocker struct {
	*client.Client
	waiter *waiter
	cfg    *lockConfig
}

// openClient opens a client that warns when renewals fail. The loss of a lock is reported by the code
// that terminates the command.
func openClient(ctx context.Context, env *cli.Env, cfg *lockConfig) (locker, error) {
	l := &clientLocker{waiter: newWaiter(env, cfg.lockRequest), cfg: cfg}
	warn := func(lock *client.Lock, format string, args ...any) {
		env.Warnf("%s: %s%s", lock.Key(), fmt.Sprintf(format, args...), connect.ClusterSuffix(l.Cluster()))
	}
	opts := l.waiter.clientOptions(client.Hooks{
		Jeopardy: func(lock *client.Lock, why error) {
			left := time.Until(lock.Expires()).Round(100 * time.Millisecond)
			warn(lock, "lease renewal failed, retrying for up to %v: %s", left, exit.OneLine(why))
		},
		Safe: func(lock *client.Lock) { warn(lock, "lease renewal recovered") },
	})
	noLogger := client.WithLogger(nil) // the supervisor reports an unreadable kernel clock itself

	var err error
	l.Client, err = cfg.dialer.DialUntil(ctx, l.waiter.until, append(opts, noLogger)...)
	if err != nil {
		return nil, err
	}
	if cfg.once > 0 {
		return &onceLocker{l, env}, nil
	}
	return l, nil
}

func (l *clientLocker) Cluster() string { return l.Client.Cluster().Name }

func (l *clientLocker) Acquire(ctx context.Context) (heldLock, error) {
	opts := []client.AcquireOption{client.WithAtLeast(l.cfg.atLeast), l.cfg.withResults()}
	if l.cfg.isScheduled() && l.cfg.limit == 1 {
		opts = append(opts, withRun(l.cfg.run()))
	}

	locks, err := l.waiter.acquire(ctx, l.Client, opts...)
	if errors.Is(err, client.ErrAtLeast) {
		return nil, exit.Errorf(exit.Refused, "--at-least: %s", exit.OneLine(err))
	}
	if err != nil {
		return nil, err
	}
	return &clientLock{lockSet: locks}, nil
}

// lockSet is the part of client.Locks that a supervised command needs.
type lockSet interface {
	All() []*client.Lock
	Expires() time.Time
	Err() error
	Lost() <-chan struct{}
}

// clientLock adapts client.Locks to heldLock. It is not safe for concurrent use.
type clientLock struct {
	lockSet
	end time.Time // lease deadline as of the last time the lock was held
}

// Remaining returns the time left on the lease. If the lock is lost early, it keeps counting down the
// old lease so that the command has that long to exit cleanly. A deadline in the past is always
// accepted, because Go's monotonic clock stops while the machine is suspended.
func (l *clientLock) Remaining() time.Duration {
	// Read the clock first. For a lock that was lost early, Expires returns the time of its own call, which must not
	// count as a deadline in the past.
	now := time.Now()
	end := l.Expires()
	firstCall := l.end.IsZero()
	if firstCall || end.Before(now) || l.Err() == nil {
		l.end = end
	}
	return time.Until(l.end)
}

func (l *clientLock) Grants() map[string]grantID {
	grants := make(map[string]grantID)
	for _, lock := range l.All() {
		grants[lock.Key()] = grantID{lock.Token(), lock.Owner(), lock.Slot()}
	}
	return grants
}

func (l *clientLock) ReleaseAfter(ctx context.Context, delay time.Duration) error {
	all := l.All()
	errs := make([]error, len(all))
	var calls sync.WaitGroup
	for i, lock := range all {
		calls.Go(func() { errs[i] = releaseOne(ctx, lock, delay) })
	}
	calls.Wait()

	// A repeated release found the lock held to the end, and must not hide the loss of another key.
	errs = slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, client.ErrRepeated) })
	return errors.Join(errs...)
}

// releaseOne releases one key. The grant of a lost lock may have outlived an outage, so the command must learn whether a
// leader has answered that release too.
func releaseOne(ctx context.Context, lock *client.Lock, delay time.Duration) error {
	if lock.Err() == nil {
		return lock.ReleaseAfter(ctx, delay)
	}

	// The lock was lost, so the error matches ErrNotHeld whatever the leader answers.
	err := clienthook.ReleaseLost(ctx, lock, delay)
	if err == nil || errors.Is(err, client.ErrNotHeld) {
		return client.ErrNotHeld
	}
	return fmt.Errorf("%w; %w", client.ErrNotHeld, err)
}
