//go:build unix

package supervise

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// resumeDelay is how long after stopping itself the supervisor concludes that it is running: it has
// either been continued or was never stopped.
const resumeDelay = 100 * time.Millisecond

// maxTTYStops is how many consecutive times the command may stop for a terminal that it cannot get. It
// is more than one because a stop can be reported before the supervisor's own SIGCONT.
const maxTTYStops = 4

// handleStatus handles an exit or stop of the child.
func (r *run) handleStatus(status unix.WaitStatus) {
	if !status.Stopped() {
		r.exited = true
		r.exitedAt = time.Now()
		r.status = status
		r.child.firstPID = 0            // it has been reaped, so its PID may be reused
		r.sentDeadline = resendDeadline // the watchdog must know what is left
		if !r.terminating && (r.tracksLeftovers() || r.watchdog.mayHaveSentSIGTERM()) {
			r.collectStops()
		}
		r.passOnStop()
		return
	}

	if r.terminating {
		r.child.signal(unix.SIGCONT) // a stopped process cannot handle its SIGTERM
		return
	}

	switch status.StopSignal() {
	case unix.SIGTTIN, unix.SIGTTOU:
		// The command needs the terminal. Give it the foreground if possible.
		if r.tty.giveForeground(r.child.current()) {
			r.ttyStops = 0
			r.child.signal(unix.SIGCONT)
			return
		}

		// If no shell can bring the supervisor to the foreground, the command would stop forever while
		// its lock is renewed. The kernel hangs up an orphaned process group, but this one is not
		// orphaned: the supervisor is its parent.
		r.ttyStops++
		switch r.ttyStops {
		case maxTTYStops:
			r.logf("the command needs the terminal but cannot get it: terminating the command")
			r.requestStop(unix.SIGHUP)
			r.child.signal(unix.SIGCONT)
			return
		case 2 * maxTTYStops: // it ignores SIGHUP, as under nohup
			r.logf("the command still waits for the terminal: killing the command")
			r.child.signal(unix.SIGKILL)
			return
		}
	case unix.SIGTSTP: // Ctrl-Z
	default:
		// SIGSTOP: its sender is expected to send SIGCONT. However, a foreground process may have
		// stopped itself in response to Ctrl-Z, as runuser(1) and shells do. The two cases are
		// indistinguishable, so a stop in the foreground is treated as Ctrl-Z.
		if !r.tty.heldBy(r.child.current()) {
			return
		}
	}

	// Stop like any other job, together with the rest of the pipeline, so that the shell notices.
	// Nothing renews the lock meanwhile; the watchdog terminates the command when necessary. SIGTSTP is
	// caught, so use SIGTTIN, which has the same effect. The kernel discards it if no shell controls
	// this job.
	r.child.scan()
	r.child.signalJobs(unix.SIGSTOP) // the terminal signals only one group
	r.hadTerminal = r.tty.reclaimForeground(false)
	r.suspendedAt = time.Now()
	_ = unix.Kill(0, unix.SIGTTIN)
}

// followCommand moves the terminal's foreground to a group that the command has created since it got
// the terminal. Otherwise Ctrl-C would not reach a command under timeout(1). SIGCONT resumes processes
// that have already stopped on a read. A shell takes the foreground by itself.
func (r *run) followCommand() {
	group := r.child.current()
	leftForeground := r.tty.givenToOther(group) && r.tty.foreground() != group
	if !leftForeground {
		return
	}
	if r.tty.giveForeground(group) {
		r.child.signal(unix.SIGCONT)
	}
}

// resume continues the command after a job control stop. If the lease has run too low meanwhile, it
// leaves the command stopped, and checkLease terminates it.
func (r *run) resume() {
	r.suspendedAt = time.Time{}
	if r.isLost() || r.lock.Remaining() <= r.lead {
		return
	}

	r.updateWatchdog() // the watchdog may have been stopped too, with an outdated deadline
	if r.hadTerminal {
		r.tty.giveForeground(r.child.current())
	}
	r.child.signalJobs(unix.SIGCONT)
	r.child.signal(unix.SIGCONT)
}

// forward passes a signal on to the command. While the supervisor is in the foreground, only it
// receives Ctrl-Z. It stops once the command has stopped, and keeps running if the command does.
func (r *run) forward(sig os.Signal) {
	number, ok := sig.(syscall.Signal)
	if number == unix.SIGCONT {
		r.ttyStops = 0 // a shell is controlling this job
	}

	switch {
	case !ok: // it cannot be sent
	case number == unix.SIGTSTP && r.terminating: // dropped: a stopped command could not exit
	case number == unix.SIGCONT && r.suspended(): // handled by resume
	case Stops(number):
		r.requestStop(number)
		if r.cmd.MixedKill && r.exited {
			r.passOnStop()
		}
	case r.cmd.MixedKill && (number == unix.SIGUSR1 || number == unix.SIGUSR2):
		r.child.signalFirst(number)
	default:
		r.child.signal(number)
	}
}
