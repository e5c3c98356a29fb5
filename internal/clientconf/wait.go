package clientconf

import "time"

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
