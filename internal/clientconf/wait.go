package clientconf

import (
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// DefaultWait returns the wait of an acquire whose caller has set none. usual is that wait without a minimum hold.
//
// A waiter that outlasts another machine's hold would repeat its job, so the wait is at most a third of the hold. A wait
// below a second can end before a healthy client has connected, so it becomes one immediate attempt.
func DefaultWait(usual, minimumHold time.Duration) time.Duration {
	switch wait := minimumHold / 3; {
	case minimumHold == 0:
		return usual
	case wait < time.Second:
		return 0
	default:
		return min(usual, wait)
	}
}

// OnceWait returns the wait of a scheduled run whose caller has set none. A waiter must outlast the runs before its own,
// but the waiters of a hung job must not pile up in silence for a day. maximumHold is 0 if there is none, and timeToStop is
// how long a run may go on after it.
func OnceWait(maximumHold, timeToStop, lease time.Duration) time.Duration {
	const (
		shortest    = time.Hour
		longest     = wire.MaxWaitMS * time.Millisecond
		earlierRuns = 3
	)
	if maximumHold == 0 {
		return shortest
	}

	// At worst a run hangs, does not stop, and leaves its key to expire. The bounds prevent an overflow.
	run := min(maximumHold, longest) + min(timeToStop, longest) + lease
	return min(max(earlierRuns*run, shortest), longest)
}

// RecordTime returns for how long a scheduled run with this wait tries to record its success. That outlasts the job's
// waiters, which would otherwise repeat it.
func RecordTime(wait time.Duration) time.Duration { return max(wait, time.Minute) }
