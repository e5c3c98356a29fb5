//go:build unix

package supervise

import (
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

// handleSuspension handles a stop of the command by job control.
func (r *run) handleSuspension(sig syscall.Signal) {
	if r.ending() {
		r.signalCommand(unix.SIGCONT) // a stopped process cannot handle its SIGTERM
		return
	}

	switch sig {
	case unix.SIGTTIN, unix.SIGTTOU:
		// The command needs the terminal. Give it the foreground if possible.
		if r.giveForeground() {
			r.ttyStops = 0
			r.signalCommand(unix.SIGCONT)
			return
		}

		// If no shell can bring the supervisor to the foreground, the command would stop forever while
		// its lock is renewed. The kernel hangs up an orphaned process group, but this one is not
		// orphaned: the watchdog is its parent.
		r.ttyStops++
		switch r.ttyStops {
		case maxTTYStops:
			r.logf("the command needs the terminal but cannot get it: terminating the command")
			r.forward(unix.SIGHUP)
			return
		case 2 * maxTTYStops: // it ignores SIGHUP, as under nohup
			r.logf("the command still waits for the terminal: killing the command")
			r.order(order{Kind: orderKill})
			return
		}
	case unix.SIGTSTP: // Ctrl-Z
	default:
		// SIGSTOP: its sender is expected to send SIGCONT. However, a foreground process may have
		// stopped itself in response to Ctrl-Z, as runuser(1) and shells do. The two cases are
		// indistinguishable, so a stop in the foreground is treated as Ctrl-Z.
		if !r.tty.heldBy(r.state.group()) {
			return
		}
	}

	// Stop like any other job, together with the rest of the pipeline, so that the shell notices.
	// Nothing renews the lock meanwhile; the watchdog terminates the command when necessary. SIGTSTP is
	// caught, so use SIGTTIN, which has the same effect. The kernel discards it if no shell controls
	// this job.
	r.order(order{Kind: orderSuspend})
	r.hadTerminal = r.tty.reclaimForeground(false)
	r.suspendedAt = time.Now()
	_ = unix.Kill(0, unix.SIGTTIN)
}

// suspended reports whether job control has stopped the command, and resume has not run since.
func (r *run) suspended() bool { return !r.suspendedAt.IsZero() }

// checkTerminal resumes a suspended command once the supervisor runs again, and keeps the foreground where Ctrl-C reaches the job.
func (r *run) checkTerminal() {
	if r.suspended() && time.Since(r.suspendedAt) > resumeDelay {
		r.resume()
	}
	if r.ending() {
		return
	}

	// An interactive shell that is killed leaves the foreground to a group that no longer exists.
	if r.state.exited() && r.tty.foregroundIsGone() {
		r.tty.reclaimForeground(false)
	}

	// The command has created a group since it got the terminal, as timeout(1) does. SIGCONT resumes processes that
	// have already stopped on a read. A shell takes the foreground by itself.
	group := r.state.group()
	leftForeground := r.tty.givenToOther(group) && r.tty.foreground() != group
	if leftForeground && r.giveForeground() {
		r.signalCommand(unix.SIGCONT)
	}
}

// giveForeground moves the command's group to the foreground if possible, and has the watchdog join that group.
func (r *run) giveForeground() bool {
	group := r.state.group()
	if group == 0 || !r.tty.giveForeground(group) {
		return false
	}
	r.order(order{Kind: orderFollow, Group: group})
	return true
}

// resume continues the command after a job control stop. If the lease has run too low meanwhile, it
// leaves the command to its termination.
func (r *run) resume() {
	r.suspendedAt = time.Time{}
	if r.ending() {
		return
	}

	if r.hadTerminal {
		r.giveForeground()
	}
	r.order(order{Kind: orderResume})
}

// forward passes a signal on to the command. While the supervisor is in the foreground, only it
// receives Ctrl-Z. It stops once the command has stopped, and keeps running if the command does.
func (r *run) forward(sig syscall.Signal) {
	if sig == unix.SIGCONT {
		r.ttyStops = 0 // a shell is controlling this job
	}

	switch {
	case sig == unix.SIGINT && r.ownSIGINTPending:
		r.ownSIGINTPending = false
	case sig == unix.SIGTSTP && r.ending(): // dropped: a stopped command could not exit
	case sig == unix.SIGCONT && r.suspended(): // handled by resume
	case Stops(sig):
		r.stopRequested = true
		r.order(order{Kind: orderStop, Signal: sig, ReceivedAt: r.link.now(), MayBeTyped: r.mayBeTyped(sig)})
	default:
		r.signalCommand(sig)
	}
}

// shareCtrlC sends a Ctrl-C that only the command's group has got to the supervisor's group, which includes its caller.
// "make -j" would otherwise start more recipes while the command cleans up.
func (r *run) shareCtrlC() {
	if r.tty == nil || r.commandLeftItsGroup() {
		return
	}
	r.sharedCtrlCs = r.state.CtrlCs
	r.ownSIGINTPending = true
	_ = unix.Kill(0, unix.SIGINT)
	flushSignals() // the signal must not arrive after its handler has been removed
}

// commandLeftItsGroup reports whether the terminal has followed the command into a group of its own. A SIGINT for that
// group may come from timeout(1) instead of the keyboard.
func (r *run) commandLeftItsGroup() bool { return r.tty != nil && r.tty.givenTo != r.plan.Group }

// mayBeTyped reports whether a signal may come from the keyboard. An enclosing supervisor may have the foreground,
// and forwards what is typed.
func (r *run) mayBeTyped(sig syscall.Signal) bool {
	hasKey := sig == unix.SIGINT || sig == unix.SIGQUIT
	return hasKey && r.tty != nil && (r.tty.heldBySupervisor() || isNested())
}

func (r *run) signalCommand(sig syscall.Signal) { r.order(order{Kind: orderSignal, Signal: sig}) }
