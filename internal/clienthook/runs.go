package clienthook

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// These are the steps of client.Client.Once. "holdfast lock --once" takes them one by one, because it supervises a process
// between them.

// Now reads the default clock of package client, which counts the time of a suspend.
var Now func() time.Duration

// WithRun returns a client.AcquireOption that makes an exclusive acquire a wire.OpRun. The acquire fails with a *jobs.Done if
// the job has succeeded within the period.
var WithRun func(jobs.Run) any

// WithResults returns a client.AcquireOption with which each release of the acquire's grants reports a job's result.
var WithResults func(*jobs.Reporter) any

// RecordSuccess records the success of the run under a *client.Lock, and releases that lock. It goes on through outages
// until the limit has passed or ctx is done. After an error the caller has to release the lock. broken is set if the lock
// had been taken away while the job ran.
var RecordSuccess func(ctx context.Context, lock any, success jobs.Success) (broken bool, err error)

// ReleaseLost releases the grant of a *client.Lock that is lost. Unlike its Release, it waits for a leader's answer.
var ReleaseLost func(ctx context.Context, lock any, delay time.Duration) error

// ReportNotStarted tells the leader of a *client.Client that a scheduled run of the job with this key could not start.
var ReportNotStarted func(ctx context.Context, client any, key string) error
