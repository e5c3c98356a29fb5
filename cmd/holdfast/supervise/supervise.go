//go:build unix

package supervise

import (
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Lock is the supervisor's view of a held lock. Its methods are called frequently from one goroutine
// and must not block.
type Lock interface {
	// Remaining returns the time until the client-side lease deadline, before which the key cannot have
	// been granted to another client. It is zero or negative after the deadline.
	Remaining() time.Duration
	// Lost is closed once the lock is known to be lost.
	Lost() <-chan struct{}
}

// Command describes the command to run.
type Command struct {
	Path  string   // executable, already looked up
	Args  []string // including argv[0]
	Env   []string
	Stdin *os.File // inherited directly, like Out and Err
	Out   *os.File
	Err   *os.File

	Lease     time.Duration    // lease duration; see Lead
	KillAfter time.Duration    // longest time between SIGTERM and SIGKILL
	AtMost    time.Duration    // the command is terminated after this time; 0 for no limit
	Signals   <-chan os.Signal // signals received by the supervisor; see Caught
	Leash     []string         // command line of the watchdog process, which calls Leash; nil for none
	Log       func(format string, args ...any)

	// Retried is true if the lock's next holder repeats the command unless it succeeds. See "Retried commands" in
	// the package documentation.
	Retried bool
	// MixedKill is true if the command's first process stops the others, as the master of a pool does. See
	// "Mixed kill mode" in the package documentation.
	MixedKill bool
}

// Result describes how a run ended.
type Result struct {
	// Interrupt is the signal that prevented the command from starting, if any.
	Interrupt syscall.Signal
	// Lost is true if the lock was lost, or was so close to expiry that the command had to be
	// terminated.
	Lost bool
	// Overran is true if the command was terminated because of Command.AtMost. Lost is then true too.
	Overran bool
	// Stopped is true if the command exited with 0 under its lock, but only after a termination signal.
	Stopped bool
	// Started is true if the command ran. Code is then its exit code, or 128+n if signal n killed it.
	Started bool
	Code    int
	// Interrupted is true if the command died of SIGINT. Typed is true if it received Ctrl-C from the
	// terminal, whether or not it died. In that case it was the only foreground group, so the
	// supervisor's own group did not get the signal.
	Interrupted, Typed bool
	// Remains is true if a process survived SIGKILL because it is blocked in the kernel or belongs to another user.
	Remains bool
}

// waitAfterKill limits the wait for processes to exit after SIGKILL, so that one that is blocked in the
// kernel cannot hold up the supervisor forever.
const waitAfterKill = 2 * time.Second

// pollInterval is the longest time between two lease checks. After a suspension of the machine, timers
// are late by its whole duration, but Lock.Remaining accounts for it.
const pollInterval = 250 * time.Millisecond

// leftoverPollInterval is the time between two checks for the command's other processes, whose exit no event reports.
const leftoverPollInterval = 20 * time.Millisecond

// resendDeadline, as run.sentDeadline, makes the next updateWatchdog send its message even if the deadline has not
// changed. The message also carries the command's PID and groups, and those change independently.
const resendDeadline = 0

// Lead returns how long before the lease deadline the command gets SIGTERM (lead) and, at the latest,
// SIGKILL (margin). The grace period is limited to a sixth of the lease, so that a holder that renews
// after each third can still ride out more than a third of the lease without a leader.
func Lead(lease, killAfter time.Duration) (lead, margin time.Duration) {
	margin = min(max(lease/20, 50*time.Millisecond), 500*time.Millisecond)
	grace := min(killAfter, lease/6)
	return grace + margin, margin
}

// Run starts the command, unless a termination signal is pending or the lock is lost, and returns when
// it has exited. It returns an error only if the command could not be started.
func Run(cmd Command, lock Lock) (Result, error) {
	r := &run{cmd: cmd, lock: lock, lost: lock.Lost(), jobSignals: make(chan os.Signal, 16)}
	r.began = sinceBoot()
	r.lead, r.margin = Lead(cmd.Lease, cmd.KillAfter)

	r.tty = openTerminal(cmd.Stdin, cmd.Out)
	defer r.tty.close()

	var err error
	// The watchdog's SIGTERM is due half a margin after the supervisor's, so that the command gets only one. Its grace
	// period counts back from the SIGKILL, which is due one margin before the lease deadline.
	watchdogGrace := max(r.lead-r.margin*3/2, 0)
	r.watchdog, err = startWatchdog(cmd.Leash, watchdogGrace, cmd.MixedKill)
	if err != nil {
		return Result{}, fmt.Errorf("start watchdog process: %w", err)
	}
	defer r.watchdog.close()
	if r.watchdog != nil {
		r.watchdog.onTerminal = r.tty != nil
	}

	catchJobSignals(r.jobSignals)
	defer signal.Stop(r.jobSignals)

	// Check once more right before the start: a signal or the loss of the lock may have arrived
	// meanwhile.
	if sig := PendingStop(cmd.Signals); sig != 0 {
		return Result{Interrupt: sig}, nil
	}
	if r.isLost() || lock.Remaining() <= r.lead {
		return Result{Lost: true}, nil
	}

	r.updateWatchdog() // before the start, so that the command never runs without a deadline
	r.child, err = startChild(cmd, r.tty, r.watchdog)
	if err != nil {
		return Result{}, err
	}
	r.sentDeadline = resendDeadline // the watchdog needs the command's PID
	defer r.flushLog()
	if err := clockError(); err != nil {
		r.logf("%v; falling back to Go's clocks, which may miss a suspension of the machine; allow clock_gettime in the seccomp profile", err)
	}

	result := r.loop()
	result.Stopped = r.stopRequested() && result.Code == 0 && !result.Lost
	result.Interrupted = r.exited && r.status.Signaled() && r.status.Signal() == unix.SIGINT
	result.Typed = r.gotCtrlC

	// Ctrl-C reaches only the foreground group. If that was the command's, the supervisor has not seen the signal,
	// but the watchdog has, as a member of that group.
	wasForeground := r.tty.reclaimForeground(r.status.Signaled())
	if wasForeground && !r.stopRequested() {
		r.watchdog.close() // updates interrupted
		if r.watchdog != nil && r.tty.givenTo == r.watchdog.group() {
			result.Typed = r.watchdog.interrupted
		} else { // the command has left the watchdog's group
			result.Typed = result.Interrupted
		}
	}

	// In all other cases, loop has dealt with the command's other processes.
	if !r.terminating && !r.awaitsLeftovers() && !cmd.Retried {
		result.Lost = r.awaitShutdown(result.Typed)
		result.Stopped = result.Stopped && !result.Lost
	}
	return result, nil
}

// run is the state of one supervised command, owned by the goroutine in Run.
type run struct {
	cmd          Command
	lock         Lock
	lost         <-chan struct{}
	child        *child
	tty          *terminal
	watchdog     *watchdog
	lead         time.Duration // see Lead
	margin       time.Duration // see Lead
	began        time.Duration // on the clock of sinceBoot
	sentDeadline time.Duration // the last deadline sent to the watchdog, or resendDeadline

	jobSignals chan os.Signal // see catchJobSignals

	terminating bool      // the supervisor has sent SIGTERM
	termAt      time.Time // time of the SIGTERM
	killedAt    time.Time // time of the SIGKILL; zero before
	exited      bool      // the child itself has exited
	exitedAt    time.Time
	cleaningUp  bool           // the lock is still held; only the command's leftover processes are being terminated
	overran     bool           // the lock is still held; the command is being terminated because of AtMost
	stopSignal  syscall.Signal // the last termination signal sent to the command; 0 if none
	groupSpared bool           // stopSignal was sent only to the first process
	gotCtrlC    bool           // the command received Ctrl-C from the terminal; set by collectStops
	status      unix.WaitStatus

	stopSignalAt time.Time // time of the last termination signal; zero if none

	suspendedAt time.Time // when job control stopped the command and the supervisor; zero once resumed
	hadTerminal bool      // the command was in the foreground before that stop
	ttyStops    int       // consecutive stops for the terminal during which the supervisor kept running

	reapedAt time.Time // last call of reapOrphans

	logged chan struct{} // closed when the latest log line has been written
}

// stopRequested reports whether the command has been sent a termination signal.
func (r *run) stopRequested() bool { return r.stopSignal != 0 }

// killed reports whether the grace period has ended, and the supervisor has sent SIGKILL.
func (r *run) killed() bool { return !r.killedAt.IsZero() }

// suspended reports whether job control has stopped the command, and resume has not run since.
func (r *run) suspended() bool { return !r.suspendedAt.IsZero() }

// maxHoldIsOver reports whether Command.AtMost has passed.
func (r *run) maxHoldIsOver() bool { return r.cmd.AtMost > 0 && sinceBoot()-r.began >= r.cmd.AtMost }

// loop handles events, and checks the lease after each, until the run is over.
func (r *run) loop() Result {
	timer := time.NewTimer(0)
	defer timer.Stop()
	lost := r.lost
	for {
		select {
		case status := <-r.child.changes:
			r.handleStatus(status)
		case sig := <-r.cmd.Signals:
			r.forward(sig)
		case sig := <-r.jobSignals:
			r.forward(sig)
		case <-lost:
			lost = nil // a closed channel would be selected again and again
			r.terminate("the lock was lost")
		case <-timer.C:
		}

		if done, result := r.checkLease(); done {
			return result
		}
		timer.Reset(r.nextCheck())
	}
}

// checkLease compares the remaining lease with the deadlines and signals the command accordingly. It
// reports whether the run is over.
func (r *run) checkLease() (bool, Result) {
	remaining := r.lock.Remaining()
	r.forgetExited()

	// The command has exited by itself or on a forwarded signal. The run is over, unless the lock was lost or
	// awaitsLeftovers keeps it open for the command's other processes.
	if r.exited && !r.terminating {
		switch {
		case r.isLost() || remaining <= 0:
			r.terminate("the lock was lost before the command exited")
		case r.watchdog != nil && r.watchdog.sentSIGTERM && !r.cmd.Retried: // a retried run counts as stopped
			r.terminate("the lease nearly expired while holdfast was paused")
		case !r.awaitsLeftovers() || r.allGone():
			return true, Result{Started: true, Code: r.code()}
		case time.Since(r.exitedAt) >= r.cmd.KillAfter:
			r.cleaningUp = true
			r.terminate("some of its processes are still running" + r.nameLeftovers())
		}
	}

	if !r.terminating && remaining <= r.lead {
		r.terminate("the lock could not be renewed and its lease is about to expire")
	}
	if !r.terminating && r.maxHoldIsOver() {
		r.overran = true
		r.terminate("the maximum hold is over")
	}

	now := time.Now()
	if r.suspended() && now.Sub(r.suspendedAt) > resumeDelay {
		r.resume()
	}
	if !r.terminating {
		r.followCommand()
		r.updateWatchdog()
		return false, Result{}
	}

	// The command is being terminated. The watchdog's deadline still moves if the lock is still renewed: otherwise
	// the watchdog would cut the grace period short.
	stillRenewed := (r.cleaningUp || r.overran) && !r.isLost()
	if r.sentDeadline == resendDeadline || stillRenewed {
		r.updateWatchdog()
	}

	graceIsOver := now.Sub(r.termAt) >= r.cmd.KillAfter
	leaseIsEnding := remaining <= r.margin
	if !r.killed() && (graceIsOver || leaseIsEnding) {
		r.killedAt = now
		r.child.kill(r.watchdog.group())
	}

	gone := r.exited && r.allGone()
	if !gone && r.killed() {
		r.child.signalJobs(unix.SIGKILL) // allGone may have found more of them
	}
	survivedKill := r.killed() && now.Sub(r.killedAt) > waitAfterKill
	if !gone && !survivedKill {
		return false, Result{}
	}

	if !gone {
		r.logf("a process of the command is still running %v after SIGKILL", waitAfterKill)
	}
	// Terminating only the leftovers of a command that exited under its lock is no loss, as long as the lock lasted.
	lost := !r.cleaningUp || r.isLost() || remaining <= 0
	return true, Result{Started: true, Lost: lost, Overran: r.overran, Code: r.code(), Remains: !gone}
}

// forgetExited drops the command's groups that have ended. As PID 1, it also reaps orphans.
func (r *run) forgetExited() {
	r.child.prune()
	isInit := os.Getpid() == 1
	if isInit && time.Since(r.reapedAt) > time.Second {
		r.reapedAt = time.Now()
		reapOrphans(r.child.pid, r.watchdog.group())
	}
}

// awaitsLeftovers reports whether the run lasts until the other processes of the exited command are gone. A shell
// dies of a signal immediately, but its child may still need the lock to clean up. A retry must not start beside a
// step of the failed run. In mixed mode, the other processes have only begun to stop.
func (r *run) awaitsLeftovers() bool {
	failed := r.code() != 0 || r.stopRequested() || r.gotCtrlC
	return r.status.Signaled() || (r.cmd.Retried && failed) || r.stoppedInMixedMode()
}

// allGone reports whether the command's remaining processes have exited. The child itself must have
// exited.
func (r *run) allGone() bool {
	if !haveProcfs {
		r.watchdog.close() // otherwise it would count as a remaining process
	}
	for range 2 { // one scan can miss both a process that forks and exits, and its child
		r.scanLeftovers()
		if !r.child.gone(r.watchdog.group()) {
			return false
		}
	}
	return true
}

// nameLeftovers lists the remaining processes for a log line, because other programs may depend on one of
// them, as on the ProxyJump of a shared ssh connection. It returns "" if they cannot be listed.
func (r *run) nameLeftovers() string {
	const maxNames = 10
	names := describeAlive(r.child.all(), r.watchdog.group())
	if len(names) == 0 {
		return ""
	}
	if len(names) > maxNames {
		names = append(names[:maxNames], fmt.Sprintf("and %d more", len(names)-maxNames))
	}
	return " (" + strings.Join(names, ", ") + ")"
}

// tracksLeftovers reports whether the run can last until all of the command's processes are gone, even after an exit
// with a code, and even if their parents have exited.
func (r *run) tracksLeftovers() bool { return r.cmd.Retried || r.cmd.MixedKill }

// scanLeftovers looks for further groups of a command whose first process has exited.
func (r *run) scanLeftovers() {
	known := len(r.child.jobs)
	if r.tracksLeftovers() && r.watchdog != nil {
		r.child.scanOrphans(markOf(r.watchdog.runID))
	}
	r.child.extendScan()

	if len(r.child.jobs) > known { // the watchdog may not find a new group after its parent's exit
		r.sentDeadline = resendDeadline
	}
}

// updateWatchdog sends the watchdog the deadline by which the command must be gone, if it has changed.
func (r *run) updateWatchdog() {
	deadline := sinceBoot() + r.lock.Remaining() - r.margin
	// The two clock readings are not simultaneous, so the same deadline comes out slightly different each time.
	changed := (deadline - r.sentDeadline).Abs() > r.margin/10
	if !changed {
		return
	}

	r.sentDeadline = deadline
	kind := msgHeld
	if r.terminating {
		kind = msgEnding
	}
	r.watchdog.setDeadline(kind, deadline, r.child)
}

// nextCheck returns how long to wait for events before the next lease check.
func (r *run) nextCheck() time.Duration {
	if r.terminating || r.exited {
		return leftoverPollInterval
	}
	untilSIGTERM := r.lock.Remaining() - r.lead
	return min(max(untilSIGTERM, time.Millisecond), pollInterval)
}

// terminate sends SIGTERM and starts the grace period before SIGKILL.
func (r *run) terminate(why string) {
	if r.terminating {
		return
	}
	r.terminating = true
	r.termAt = time.Now()

	r.requestStop(unix.SIGTERM)
	r.child.signal(unix.SIGCONT) // a stopped process handles SIGTERM only once it is continued
	if r.exited {                // otherwise handleStatus signals the jobs
		r.child.signalJobs(unix.SIGTERM)
		r.child.signalJobs(unix.SIGCONT)
	}
	r.logf("%s: terminating the command", why)
}

// logf logs asynchronously and in order: a terminal stopped with Ctrl-S, or a full pipe, must not keep
// the command alive.
func (r *run) logf(format string, args ...any) {
	previous := r.logged
	logged := make(chan struct{})
	r.logged = logged
	go func() {
		defer close(logged)
		if previous != nil {
			<-previous
		}
		r.cmd.Log(format, args...)
	}()
}

// flushLog waits up to a second for pending log lines.
func (r *run) flushLog() {
	if r.logged == nil {
		return
	}
	select {
	case <-r.logged:
	case <-time.After(time.Second):
	}
}

func (r *run) isLost() bool {
	select {
	case <-r.lost:
		return true
	default:
		return false
	}
}

// code returns the command's exit code as a shell reports it.
func (r *run) code() int {
	switch {
	case !r.exited: // it survived SIGKILL, blocked in the kernel
		return 128 + int(unix.SIGKILL)
	case r.status.Signaled():
		return 128 + int(r.status.Signal())
	default:
		return r.status.ExitStatus()
	}
}
