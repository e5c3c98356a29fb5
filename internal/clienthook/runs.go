package clienthook

import (
	"context"
	"errors"
	"time"
)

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

// ReportSuccess records the success of the run under a *client.Lock, and releases that lock after delay. It tries for up
// to 5 s, and may be repeated. lost is set if the lock had ended before. The error matches client.ErrNotHeld if the
// period is over too, and then nothing is recorded.
var ReportSuccess func(ctx context.Context, lock any, run Run, succeededAt, delay time.Duration) (lost bool, err error)

// ReportNotStarted tells the leader of a *client.Client that a scheduled run of the job with this key could not start.
var ReportNotStarted func(ctx context.Context, client any, key string) error
