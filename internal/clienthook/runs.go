package clienthook

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// These are the steps of client.Client.Once. "holdfast lock --once" takes them one by one, because it supervises a process
// between them.

// Now reads the default clock of package client, which counts the time of a suspend. The times below are readings of the
// client's clock.
var Now func() time.Duration

// Run describes the call of a scheduled run.
type Run struct {
	Key      string        // of the job; the other keys of an AcquireAll are acquired as usual
	Period   time.Duration // for which a success is remembered; 0 for a minimum hold
	CalledAt time.Duration
	// ByMarker makes the acquire a plain one, which only a leader without wire.RevisionRuns may get. Its caller then checks
	// the marker itself.
	ByMarker bool
}

// WithRun returns a client.AcquireOption that makes an exclusive acquire a wire.OpRun. The acquire fails with a *Done if
// the job has succeeded within the period.
var WithRun func(Run) any

// WithResults returns a client.AcquireOption with which each release of the acquire's grants reports a job's result.
var WithResults func(*jobs.Reporter) any

// ErrOtherRevision is the cause of a request that was not sent, because the leader needs it in its other form.
var ErrOtherRevision = errors.New("the leader has another revision of the protocol")

// Done is the cause of a run that a recorded success covers.
type Done struct {
	Label     string        // of the caller that completed the job
	Remaining time.Duration // of the marker
	Age       time.Duration // of the success
	CallAge   time.Duration // of the call that completed the job; 0 if it is unknown
}

func (*Done) Error() string { return "the job has succeeded within the period" }

// Success describes the success of a run, and how long to try to record it.
type Success struct {
	Run
	At    time.Duration
	Delay time.Duration // of the key's release
	Limit time.Duration // counts from At
	// AwaitsAttempt makes the end of the context wait for the attempt in progress. The command does not wait, because a
	// signal puts its success in doubt.
	AwaitsAttempt bool
}

// RecordSuccess records the success of the run under a *client.Lock, and releases that lock. It goes on through outages
// until the limit has passed or ctx is done. After an error the caller has to release the lock. broken is set if the lock
// had been taken away while the job ran. ErrOtherRevision comes with client.ErrIndeterminate if an earlier attempt may
// have released the lock.
var RecordSuccess func(ctx context.Context, lock any, success Success) (broken bool, err error)

// ReleaseLost releases the grant of a *client.Lock that is lost. Unlike its Release, it waits for a leader's answer.
var ReleaseLost func(ctx context.Context, lock any, delay time.Duration) error

// ReportNotStarted tells the leader of a *client.Client that a scheduled run of the job with this key could not start.
var ReportNotStarted func(ctx context.Context, client any, key string) error
