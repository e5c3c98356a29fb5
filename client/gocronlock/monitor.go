package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/holdfast-lock/holdfast/client"
)

// Monitor makes the locker report the result of each run, so that "holdfast jobs" lists and checks its jobs. Pass the
// result to [gocron.WithMonitorStatus], because gocron tells only its monitor how a run has ended. A run of which the
// monitor hears nothing counts as failed.
func (l *Locker) Monitor() gocron.MonitorStatus {
	l.monitor.inUse.Store(true)
	return l.monitor
}

// A monitor keeps the status of each job's latest run until its Unlock, which gocron calls next.
type monitor struct {
	inUse    atomic.Bool
	statuses sync.Map // job name to gocron.JobStatus
}

func (m *monitor) RecordJobTimingWithStatus(_, _ time.Time, _ uuid.UUID, job string, _ []string, status gocron.JobStatus, _ error) {
	m.statuses.Store(job, status)
}

func (*monitor) IncrementJob(uuid.UUID, string, []string, gocron.JobStatus) {}

func (*monitor) RecordJobTiming(time.Time, time.Time, uuid.UUID, string, []string) {}

var errRunFailed = errors.New("the run has failed")

// acquireListed is Locker.attempt for a listed job. Only a function under a lock has a result, so the run is one that
// waits for the release. stop is the job's context, and attempt also has the time limit of the acquire.
func (l *Locker) acquireListed(stop, attempt context.Context, job string, opts []client.AcquireOption) (release, error) {
	ctx, cancel := context.WithCancel(stop)
	liftTimeLimit := context.AfterFunc(attempt, cancel)

	started := make(chan struct{})
	result := make(chan error)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- l.client.Do(ctx, l.config.Prefix+job, func(context.Context) error {
			if !liftTimeLimit() {
				return attempt.Err()
			}
			close(started)
			return <-result
		}, append(opts, client.WithListing())...)
	}()

	select {
	case err := <-ended:
		if errors.Is(attempt.Err(), context.DeadlineExceeded) { // Do has seen only a cancellation
			err = fmt.Errorf("no grant within half of MinHold (%w): %w", attempt.Err(), err)
		}
		return nil, err
	case <-started:
	}

	l.monitor.statuses.Delete(job) // left by a job of the same name that has another locker, or none

	return func(context.Context) error {
		var runErr error
		if status, _ := l.monitor.statuses.LoadAndDelete(job); status != gocron.Success {
			runErr = errRunFailed
		}
		result <- runErr

		if err := <-ended; errors.Is(err, client.ErrNotHeld) || errors.Is(err, client.ErrRefused) {
			return err
		}
		return nil
	}, nil
}
