//go:build unix

package supervise

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// requestStop sends a termination signal to the command. Jobs in their own groups get it only after the
// command has exited: a command that forwards signals, such as sudo(8), waits for its jobs, and some
// programs skip their cleanup on a second signal.
func (r *run) requestStop(sig syscall.Signal) {
	r.stopSignal = sig
	r.stopSignalAt = time.Now()
	r.child.scan()
	r.sentDeadline = resendDeadline // the watchdog must learn the groups before the command exits
	r.updateWatchdog()

	r.groupSpared = r.sparesGroup(sig)
	if r.groupSpared {
		r.child.signalFirst(sig)
	} else {
		r.child.signal(sig)
	}
	if r.child.firstPID != 0 && errors.Is(unix.Kill(r.child.firstPID, 0), unix.EPERM) {
		r.logf("cannot signal the command: it runs as another user; put sudo before holdfast, not after it")
	}
}

// sparesGroup reports whether a termination signal goes only to the command's first process. A signal that may have been
// typed does not: programs expect it to reach the whole group, and a shell that gets SIGINT alone just waits for its child.
func (r *run) sparesGroup(sig syscall.Signal) bool {
	// An enclosing supervisor may have the foreground, and forwards what is typed.
	nestedOnTerminal := r.tty != nil && os.Getenv(runVariable) != ""
	fromKeyboard := sig == unix.SIGINT || sig == unix.SIGQUIT
	mayBeTyped := fromKeyboard && (r.tty.heldBySupervisor() || nestedOnTerminal)
	return r.cmd.MixedKill && !r.exited && !mayBeTyped
}

// collectStops finds out whether a command that has just exited was told to stop. If another process has signalled
// both the command and the supervisor, the command's exit can be reported before the supervisor's own signal.
func (r *run) collectStops() {
	flushSignals()
	if sig := PendingStop(r.cmd.Signals); sig != 0 {
		r.requestStop(sig)
	}
	if r.watchdog == nil {
		return
	}

	// Only the watchdog knows of a Ctrl-C that went to the command's group, and of its own SIGTERM.
	r.watchdog.query()
	r.sentDeadline = resendDeadline // the watchdog reads only the latest message, so the query may have hidden one

	mayHaveReloaded := r.groupSpared && r.stopSignal == unix.SIGHUP
	if !r.stopRequested() || mayHaveReloaded {
		r.gotCtrlC = r.watchdog.interrupted && r.tty.heldBy(r.watchdog.group())
	}
	if r.watchdog.sentSIGTERM { // the supervisor was paused until its lease had nearly ended
		r.stopSignal = unix.SIGTERM
	}
	if r.gotCtrlC && r.cmd.MixedKill {
		r.stopSignal = unix.SIGINT
		r.groupSpared = false
	}
}

// passOnStop sends the last termination signal to the processes that have missed it. The first process must have exited.
func (r *run) passOnStop() {
	// A process that was killed by the signal has not passed it on to its jobs.
	diedOfStopSignal := r.stopRequested() && r.status.Signaled()
	if !r.terminating && !diedOfStopSignal && !r.stoppedInMixedMode() {
		return
	}

	r.scanLeftovers()
	for _, sig := range []syscall.Signal{r.stopSignal, unix.SIGCONT} {
		r.child.signalJobs(sig)
		if r.groupSpared {
			r.child.signal(sig)
		}
	}
}

// stoppedInMixedMode reports whether a command with Command.MixedKill was told to stop, by the supervisor or the terminal.
func (r *run) stoppedInMixedMode() bool { return r.cmd.MixedKill && r.stopRequested() }
