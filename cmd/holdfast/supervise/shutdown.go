//go:build unix

package supervise

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// sameStopWindow is how long after a stop a further termination signal counts as a part of that stop. timeout(1) signals
// the supervisor and then the supervisor's group, and a busy machine can delay the second signal.
const sameStopWindow = 500 * time.Millisecond

// awaitShutdown delays the end of a run whose command has exited with a code after a termination signal, until the
// command's other processes have exited too. See "Launchers" in the package documentation. typed is Result.Typed.
// It reports whether the lock was lost meanwhile.
func (r *run) awaitShutdown(typed bool) (lost bool) {
	// The watchdog would terminate the remaining processes if the supervisor were killed during the wait.
	r.watchdog.close()
	if !slices.ContainsFunc(r.child.all(), groupExists) {
		return false
	}

	// A signal can be reported after the exit that it has caused: systemd also signals the command, and timeout(1)
	// signals the supervisor twice. Such a signal begins the wait, and must not end it.
	flushSignals()
	for PendingStop(r.cmd.Signals) != 0 {
		r.stopSignalAt = r.exitedAt
	}

	// Result.Typed is false after any forwarded signal, even a SIGHUP that the command survived long ago. The watchdog
	// has still seen the Ctrl-C, but cannot tell it from a forwarded SIGINT.
	watchdogGotSIGINT := r.watchdog != nil && r.watchdog.interrupted
	typed = typed || (watchdogGotSIGINT && r.stopSignal != syscall.SIGINT)
	if typed { // the supervisor does not know when Ctrl-C was typed
		r.stopSignalAt = r.exitedAt
	}
	if r.stopSignalAt.IsZero() {
		return false
	}

	// The sender may follow up with SIGKILL, as "docker stop" does after 10 s, and the release must come before that.
	deadline := r.stopSignalAt.Add(r.cmd.KillAfter / 2)
	stops := newLaterStops(r.cmd.Signals, r.stopSignalAt)
	for !r.allGone() {
		lost = r.isLost() || r.lock.Remaining() <= 0
		timeIsUp := time.Now().After(deadline) || r.maxHoldIsOver()
		stoppedAgain := stops.poll()
		if lost || timeIsUp || stoppedAgain {
			r.logf("the command has exited, but some of its processes go on without the lock%s", r.nameLeftovers())
			return lost
		}

		time.Sleep(leftoverPollInterval)
		r.forgetExited()
	}
	return false
}

// laterStops tells a new request to stop from a repeated signal of the previous one.
type laterStops struct {
	signals   <-chan os.Signal
	windowEnd time.Time // see sameStopWindow
	polledAt  time.Time // the earliest time at which a pending signal can have arrived
}

func newLaterStops(signals <-chan os.Signal, stoppedAt time.Time) *laterStops {
	return &laterStops{signals: signals, windowEnd: stoppedAt.Add(sameStopWindow), polledAt: stoppedAt}
}

// poll consumes the pending signals, and reports whether a termination signal has arrived after sameStopWindow.
// It dates a signal by the previous poll, because a supervisor that gets no CPU time reads an early signal late.
func (s *laterStops) poll() bool {
	afterWindow := s.polledAt.After(s.windowEnd)
	s.polledAt = time.Now()

	signaled := false
	for PendingStop(s.signals) != 0 {
		signaled = true
	}
	return signaled && afterWindow
}
