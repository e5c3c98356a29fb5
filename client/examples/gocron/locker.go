package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
)

// Locker is a gocron.Locker: of the schedulers that have a job of the same name, one runs each tick.
// All fields are required.
type Locker struct {
	Client *client.Client
	Log    *slog.Logger // gocron discards the errors of a locker
	Prefix string       // a job's key is Prefix followed by its name

	// MinHold keeps the key taken after a short run, so that a scheduler whose clock is behind does not repeat
	// the tick. Use half the jobs' shortest period. The clocks must agree within half of MinHold.
	MinHold time.Duration
}

// Lock tries once to acquire the job's key. gocron skips the tick if it fails.
func (l *Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	log := l.Log.With("job", job)
	lock, err := l.acquire(ctx, l.Prefix+job)
	switch {
	case errors.Is(err, client.ErrTimeout):
		log.Info("skipped a tick: another run has the lock")
		return nil, err
	case err != nil:
		log.Error("skipped a tick: cannot acquire the lock", "err", err)
		return nil, err
	}
	return jobLock{lock, log}, nil
}

func (l *Locker) acquire(ctx context.Context, key string) (*client.Lock, error) {
	if l.MinHold <= 0 {
		return nil, errors.New("MinHold is not set: use half the job's period")
	}
	// A grant that a reconnect has delayed could come after another scheduler's MinHold, and repeat its tick.
	ctx, cancel := context.WithTimeout(ctx, l.MinHold/2)
	defer cancel()
	// A locker cannot stop a job, so the key must stay taken through an outage that outlasts the lease.
	return l.Client.TryAcquire(ctx, key, client.WithAtLeast(l.MinHold), client.WithRenewalUntilRelease())
}

type jobLock struct {
	lock *client.Lock
	log  *slog.Logger
}

func (j jobLock) Unlock(ctx context.Context) error {
	err := j.lock.Release(ctx)
	if err != nil {
		j.log.Error("the lock was lost during the run, or is not released yet", "err", err)
	}
	return err
}
