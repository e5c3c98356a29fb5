//go:build unix

package supervise

import (
	"slices"
	"syscall"
	"time"
)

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
	for !r.allGone() {
		lost = r.isLost() || r.lock.Remaining() <= 0
		timeIsUp := time.Now().After(deadline) || r.maxHoldIsOver()
		stoppedAgain := PendingStop(r.cmd.Signals) != 0
		if lost || timeIsUp || stoppedAgain {
			r.logf("the command has exited, but some of its processes go on without the lock%s", r.nameLeftovers())
			return lost
		}

		time.Sleep(leftoverPollInterval)
		r.forgetExited()
	}
	return false
}
