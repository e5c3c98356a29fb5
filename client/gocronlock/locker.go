package gocronlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

const (
	// Half of MinHold is the time limit of all attempts for a tick, which includes a commit.
	shortestHold = 100 * time.Millisecond
	// A longer hold is of no use against clock skew, and lengthens the wait after a lost quorum.
	longestHold = 10 * time.Minute
	// orphanWait is the longest wait for the client to release the grant of an indeterminate attempt.
	orphanWait = time.Second
)

// LockerConfig configures a [Locker].
type LockerConfig struct {
	// Prefix and the job's name form the job's key.
	Prefix string

	// MinHold keeps the key taken after a short run, so that a scheduler whose clock is behind does not repeat
	// the tick. It is required, from 100 ms to 10 minutes. Use half the shortest interval between two ticks, up to that
	// limit. The clocks must agree within half of MinHold, and a failover at a tick must end within
	// the other half. Outages and stalls of the cluster prolong the hold, so one that is close to the interval can skip
	// a tick.
	MinHold time.Duration

	// Log reports skipped ticks, which gocron does not. The default is [slog.Default].
	Log *slog.Logger
}

// Locker is a [gocron.Locker]: of the schedulers that have a job of the same name, one runs each tick.
type Locker struct {
	client  *client.Client
	config  LockerConfig
	monitor *monitor
}

// NewLocker returns a locker for [gocron.WithDistributedLocker], or an error if the configuration is invalid.
// It does not contact the cluster.
func NewLocker(cl *client.Client, config LockerConfig) (*Locker, error) {
	if cl == nil {
		return nil, errors.New("create gocron locker: the client is nil")
	}
	if config.MinHold < shortestHold || config.MinHold > longestHold {
		return nil, fmt.Errorf("create gocron locker: MinHold %s is not between %s and %s; it only has to cover "+
			"clock skew, so use half the job's interval, at most 10m", config.MinHold, shortestHold, longestHold)
	}
	if err := wire.ValidKey(config.Prefix + "x"); err != nil { // with the shortest name of a job
		return nil, fmt.Errorf("create gocron locker: Prefix %q: %w", config.Prefix, err)
	}
	config.Log = cmp.Or(config.Log, slog.Default())
	return &Locker{client: cl, config: config, monitor: new(monitor)}, nil
}

// Lock acquires the job's key unless it is taken. gocron skips the tick if Lock fails. If a failover interrupts the
// attempt, Lock waits up to 5 s for the next leader and tries again, within half of MinHold.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	log := l.config.Log.With("job", job)
	release, err := l.acquire(ctx, job)
	switch {
	case errors.Is(err, client.ErrTimeout):
		log.Info("skipped a tick: another run has the lock")
		return nil, err
	case err != nil:
		log.Error("skipped a tick: cannot acquire the lock", "err", err)
		return nil, err
	}
	return jobLock{release, log}, nil
}

// acquire makes one attempt, and up to two more if a failover has left the first indeterminate. Without those, no
// scheduler might run the tick: the others' attempts are indeterminate too, or find the key taken by an unseen grant.
func (l *Locker) acquire(stop context.Context, job string) (release, error) {
	// A grant that a failover has delayed could come after another scheduler's MinHold, and repeat its tick.
	ctx, cancel := context.WithTimeout(stop, l.config.MinHold/2)
	defer cancel()

	release, err := l.attempt(stop, ctx, job, 0)
	if !errors.Is(err, client.ErrIndeterminate) || ctx.Err() != nil {
		return release, err
	}

	// A wait of 0 allows 5 s for the election, whereas a short wait would end during it.
	release, err = l.attempt(stop, ctx, job, 0)
	if !errors.Is(err, client.ErrTimeout) {
		return release, err
	}

	// The holder may be the first attempt, whose grant the client is releasing.
	return l.attempt(stop, ctx, job, min(orphanWait, l.config.MinHold/4))
}

// attempt acquires the job's key. stop is the job's context, and ctx also has the time limit of all attempts.
func (l *Locker) attempt(stop, ctx context.Context, job string, wait time.Duration) (release, error) {
	// A locker cannot stop a job. So it takes the longest lease that costs no tick after a crash, and the key stays taken
	// through an outage that outlasts even that.
	lease := max(client.DefaultLease, l.config.MinHold)
	opts := []client.AcquireOption{client.WithWait(wait), client.WithLease(lease), client.WithAtLeast(l.config.MinHold)}
	if l.monitor.inUse.Load() {
		return l.acquireListed(stop, ctx, job, opts)
	}

	lock, err := l.client.Acquire(ctx, l.config.Prefix+job, append(opts, client.WithRenewalUntilRelease())...)
	if err != nil {
		return nil, err
	}
	return lock.Release, nil
}

// A release ends the lock of one run.
type release func(context.Context) error

type jobLock struct {
	release release
	log     *slog.Logger
}

func (j jobLock) Unlock(ctx context.Context) error {
	err := j.release(ctx)
	if err != nil {
		j.log.Error("the lock was lost during the run, or is not released yet", "err", err)
	}
	return err
}
