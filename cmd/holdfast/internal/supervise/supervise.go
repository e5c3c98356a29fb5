//go:build unix

package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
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

	Lease     time.Duration // lease duration; see Lead
	KillAfter time.Duration // longest time between SIGTERM and SIGKILL
	AtMost    time.Duration // the command is terminated after this time; 0 for no limit
	KillMode  KillMode

	LeaveRunning bool // if the command exits by itself, the run ends, and its other processes get no signal
	Quiet        bool // each line of Log may become a mail, so the daemons of a success and brief leftovers are not named

	Signals  <-chan os.Signal // signals received by the supervisor; see Caught
	Watchdog []string         // a command line that calls RunWatchdog with the number that is appended to it
	Log      func(format string, args ...any)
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
	// Completed is true if the command had exited with 0, and only its other processes have overrun. The lock is still held.
	Completed bool
	// Stopped is true if the command ended under its lock, but only after a request to stop.
	Stopped bool
	// Started is true if the command ran. Code is then its exit code, or 128+n if signal n killed it, or has
	// stopped the processes that it left behind after a success.
	Started bool
	Code    int
	// Interrupted is true if the command died of SIGINT. Typed is true if it received Ctrl-C from the
	// terminal, whether or not it died, and the supervisor's own group has not got that signal yet.
	Interrupted, Typed bool
	// Remains is true if a process survived SIGKILL because it is blocked in the kernel, or belongs to another user and
	// has outlasted the lock.
	Remains bool
}

// longestLimit bounds the durations of a Command, so that sums of them cannot overflow.
const longestLimit = 20 * 365 * 24 * time.Hour

// Lead returns how long before the lease deadline the command gets SIGTERM (lead) and, at the latest,
// SIGKILL (margin). The grace period is limited to a sixth of the lease, so that a holder that renews
// after each third can still ride out more than a third of the lease without a leader.
func Lead(lease, killAfter time.Duration) (lead, margin time.Duration) {
	margin = min(max(lease/20, 50*time.Millisecond), 500*time.Millisecond)
	grace := min(killAfter, lease/6)
	return grace + margin, margin
}

// Run starts the command, unless a termination signal is pending or the lock is lost, and returns when
// the job is gone. It returns an error only if the command could not be started.
//
// Run reaps all children of the calling process, so nothing else may wait for one meanwhile.
func Run(cmd Command, lock Lock) (Result, error) {
	r := &run{cmd: cmd, lock: lock, jobSignals: make(chan os.Signal, 16), exits: make(chan os.Signal, 1)}
	r.tty = openTerminal(cmd.Stdin, cmd.Out)
	defer r.tty.close()

	r.isSubreaper = becomeSubreaper()
	signal.Notify(r.exits, unix.SIGCHLD)
	defer signal.Stop(r.exits)

	var err error
	r.link, err = startWatchdog(cmd)
	if err != nil {
		return Result{}, fmt.Errorf("start watchdog process: %w", err)
	}
	defer func() { r.link.close(r.state.Shelters) }()

	catchJobSignals(r.jobSignals)
	defer signal.Stop(r.jobSignals)

	// Check once more right before the start: a signal or the loss of the lock may have arrived
	// meanwhile.
	r.plan = r.makePlan()
	if sig := PendingStop(cmd.Signals); sig != 0 {
		return Result{Interrupt: sig}, nil
	}
	if r.isLost() || lock.Remaining() <= r.plan.Lead {
		return Result{Lost: true}, nil
	}

	defer r.flushLog()
	r.start()
	if r.state.Over { // before the start
		r.tty.reclaimForeground(false)
		if r.state.StartError != "" {
			return Result{}, errors.New(r.state.StartError)
		}
		return Result{Lost: true}, nil
	}
	if err := clockError(); err != nil {
		r.logf("%v; falling back to Go's clocks, which may miss a suspension of the machine; allow clock_gettime in the seccomp profile", err)
	}

	r.loop()
	r.tty.reclaimForeground(r.state.Status.Signaled())
	return r.result(), nil
}

func (r *run) makePlan() plan {
	p := plan{
		Path: r.cmd.Path, Args: r.cmd.Args, Env: r.cmd.Env, Group: r.link.group, Foreground: r.tty.startInForeground(),
		Mode: r.cmd.KillMode, KillAfter: min(r.cmd.KillAfter, longestLimit), AtMost: min(r.cmd.AtMost, longestLimit),
		LeaveRunning: r.cmd.LeaveRunning, Quiet: r.cmd.Quiet, Outputs: outputIDs(r.cmd.Out, r.cmd.Err),
		LeaseEnd: r.leaseEnd(), UnderNohup: signal.Ignored(unix.SIGHUP),
	}
	p.Session, _ = unix.Getsid(0)
	p.Lead, p.Margin = Lead(r.cmd.Lease, r.cmd.KillAfter)
	if isScript(p.Path) {
		p.Args = append([]string{"sh", p.Path}, p.Args[1:]...)
		p.Path = "/bin/sh"
	}
	return p
}

// result judges a job that is over.
func (r *run) result() Result {
	s := &r.state
	result := Result{Started: true, Code: s.code(), Overran: s.Overran, Remains: s.Remains, Interrupted: s.diedOf(unix.SIGINT)}
	isHeld := !r.isLost() && r.lock.Remaining() > 0
	result.Lost = s.ending() || !isHeld
	if s.StoppedAfterExit && result.Code == 0 {
		result.Code = 128 + int(s.StopSignal)
		result.Interrupted = s.StopSignal == unix.SIGINT
	}

	// In a group of its own, timeout(1) may have sent the SIGINT. It does not die of that one.
	result.Typed = s.CtrlCs > r.sharedCtrlCs && (result.Interrupted || !r.commandLeftItsGroup())

	// If another process has signalled both the command and the supervisor, the command's exit can overtake our signal.
	if !result.Lost {
		result.Stopped = r.wasStopped()
	}
	result.Completed = s.Overran && isHeld && s.isComplete() && !r.wasStopped()
	return result
}

// wasStopped reports whether a request to stop has been sent, even if it has not been handled yet.
func (r *run) wasStopped() bool {
	flushSignals()
	return r.state.stopped() || r.stopRequested || PendingStop(r.cmd.Signals) != 0
}
