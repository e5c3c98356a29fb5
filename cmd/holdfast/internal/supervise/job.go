//go:build unix

package supervise

import (
	"math"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// waitAfterKill limits the wait for processes to exit after SIGKILL, so that one that is blocked in the
	// kernel cannot hold up the supervisor forever.
	waitAfterKill = 2 * time.Second

	// No event reports a new orphan, so the job is polled: at first often, and less so while nothing happens.
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = 100 * time.Millisecond
	// pollCostFactor limits the polling of a very large job to about a twentieth of a core.
	pollCostFactor = 20

	never = time.Duration(math.MaxInt64)
)

// job keeps the deadlines of a started command, and signals its processes. It lives in the watchdog, and moves to
// the supervisor if the watchdog is killed. Each step consists of look, any orders and signals, and act.
type job struct {
	state
	plan   plan
	kernel kernel
	tree   *tree // nil if this process is no subreaper: the job then consists of its process groups

	guessesHandlers bool // nothing shows which processes catch or ignore a signal

	now      time.Duration // when the current step began
	calmAt   time.Duration // when the last step with a complete listing began
	activeAt time.Duration // the last start, exit or signal
	deniedAt time.Duration // the last step in which the job has waited for another user's process; see awaitOtherUsers

	// A step's cost is its CPU time, because a busy machine also delays the cheap ones.
	cpuAtStep time.Duration    // cpuTime when the current step began
	stepCosts [2]time.Duration // of the last two steps

	children []process // of this process, as of look
	complete bool      // children lacks no child of this process

	daemonTrees [2]map[int]time.Duration // process.born by PID; see trackDaemons
	typed       *typedStop               // see bindLateOrphans
}

// newJob returns a job that continues from s.
func newJob(p plan, s state, isSubreaper bool, k kernel) *job {
	j := &job{state: s, plan: p, kernel: k, now: k.now()}
	j.guessesHandlers = !isSubreaper || !k.showsHandlers()
	j.calmAt = j.now - 1 // all that the first step finds is new
	j.activeAt = j.now
	if j.Known == nil {
		j.Known = make(map[int]facts)
	}
	if isSubreaper {
		j.tree = &tree{k}
	}
	return j
}

// obey carries out an order of the supervisor.
func (j *job) obey(o order) {
	j.LeaseEnd = o.LeaseEnd
	j.Lost = o.Lost
	switch o.Kind {
	case orderStop:
		j.stop(o.Signal, o.ReceivedAt, o.MayBeTyped)
	case orderSignal:
		j.forward(o.Signal)
	case orderSuspend:
		j.signalOtherGroups(unix.SIGSTOP)
	case orderResume:
		j.signalOtherGroups(unix.SIGCONT)
		j.forward(unix.SIGCONT)
	case orderEnd:
		j.end(o.Reason)
	case orderKill:
		j.kill()
	}
}

// act sends the signals that are due, and sets Over if the run has ended.
func (j *job) act() {
	members, daemons := j.classify()
	switch {
	case j.isGone(members):
		j.Over = true
		j.nameDaemons(daemons)
	case j.leavesRunning():
		j.Over = true
		j.LeftRunning = true
	case j.killed():
		j.kill()
		j.giveUpIfStuck(members)
	default:
		j.keepDeadlines(members)
	}

	if j.LastStopAt == j.now { // a busy machine can stretch this step beyond sameStopWindow
		j.LastStopAt = j.kernel.now()
	}
	if j.complete {
		j.calmAt = j.now
	}
	j.stepCosts = [2]time.Duration{j.kernel.cpuTime() - j.cpuAtStep, j.stepCosts[0]}
}

func (j *job) keepDeadlines(members []process) {
	if j.now >= j.leaseLimit() {
		j.end("the lease nearly expired while holdfast was paused")
	}
	if j.now >= j.maxHoldLimit() && !j.ending() {
		j.end("the maximum hold is over")
		j.Overran = j.ending()
	}
	if j.now >= j.killTime() {
		j.kill()
		return
	}

	if j.exited() && !j.ending() {
		j.nameLeftovers(members)
	}
	if j.stopped() && !j.ending() && j.now-j.StoppedAt >= j.plan.KillAfter {
		j.nameSpared(members)
	}
	if j.now >= j.halfwayTime() {
		j.terminateTheRest(members)
	}
	if j.now >= j.orphanLimit() {
		j.hurryOrphans(members)
	}
	j.passOn(members)
}

// giveUpIfStuck ends the run if SIGKILL has had no effect for waitAfterKill, and no process of another user is awaited.
func (j *job) giveUpIfStuck(members []process) {
	j.awaitOtherUsers(members)
	if j.now-max(j.KilledAt, j.deniedAt) > waitAfterKill {
		j.Over = true
		j.Remains = true
		j.notef("a process of the command is still running %v after SIGKILL: %s", waitAfterKill, names(members))
	}
}

// awaitOtherUsers prolongs the run while it has a process that may not be signaled, such as a step behind sudo. That
// process goes on with its work, so the key must stay held. Without the lock, the wait would protect nothing.
func (j *job) awaitOtherUsers(members []process) {
	isHeld := !j.Lost && j.now < j.LeaseEnd
	denied := slices.DeleteFunc(j.tree.all(members...), func(p process) bool { return j.kernel.signal(p.pid, 0) != unix.EPERM })
	if !isHeld || len(denied) == 0 {
		return
	}

	j.deniedAt = j.now
	if j.now-j.KilledAt > waitAfterKill {
		j.nameDenied(denied)
	}
}

// leaseLimit returns when the job is terminated unless the lease is renewed. A supervisor that runs orders that
// half a margin sooner, and knows of the latest renewal.
func (j *job) leaseLimit() time.Duration { return j.LeaseEnd - j.plan.Lead + j.plan.Margin/2 }

func (j *job) maxHoldLimit() time.Duration {
	if j.plan.AtMost == 0 {
		return never
	}
	return j.StartedAt + j.plan.AtMost
}

// cleanupStart returns since when the processes that the first one has left behind are on their way to SIGKILL, or
// never. That takes a failure, or a stop if nothing shows whether they handle SIGTERM.
func (j *job) cleanupStart() time.Duration {
	failed := j.exited() && j.code() != 0 && (!j.stopped() || j.StoppedAfterExit)
	switch {
	case failed:
		return j.ExitedAt
	case j.guessesHandlers && j.exited() && j.stopped():
		return max(j.ExitedAt, j.StoppedAt)
	}
	return never
}

// killTime returns when all processes get SIGKILL.
func (j *job) killTime() time.Duration {
	at := j.LeaseEnd - j.plan.Margin
	if j.ending() {
		at = min(at, j.EndedAt+j.plan.KillAfter)
	}
	if start := j.cleanupStart(); start != never {
		at = min(at, start+2*j.plan.KillAfter)
	}
	return at
}

// halfwayTime returns when the processes that were spared so far get SIGTERM, or never.
func (j *job) halfwayTime() time.Duration {
	switch start := j.cleanupStart(); {
	case j.TerminatedTheRest:
		return never
	case j.ending() && j.plan.Mode != KillMixed:
		return (j.EndedAt + j.killTime()) / 2
	case !j.ending() && start != never:
		return start + j.plan.KillAfter
	}
	return never
}

// orphanLimit returns until when a stop waits for the orphans on which it has had no effect, or never.
func (j *job) orphanLimit() time.Duration {
	if !j.exited() || !j.stopped() || j.ending() || j.cleanupStart() != never {
		return never
	}
	return max(j.ExitedAt, j.StoppedAt) + j.plan.KillAfter
}

// nextStep returns how long to wait for events before the next step.
func (j *job) nextStep() time.Duration {
	wait := min(max((j.now-j.activeAt)/4, minPollInterval), maxPollInterval)
	if j.NamedDenied { // that wait can take hours, and the SIGKILLs of each step count as activity
		wait = maxPollInterval
	}
	if !j.killed() || j.NamedDenied {
		// A long wait can miss a daemon, whose fork then counts as a worker. One costly step, such as the first
		// listing of all processes, does not show that the job is large.
		cost := min(j.stepCosts[0], j.stepCosts[1])
		wait = max(wait, min(pollCostFactor*cost, time.Second))
	}
	return min(wait, j.nextDeadline()-j.kernel.now())
}

// nextDeadline returns the first deadline that the last step has not reached, or never.
func (j *job) nextDeadline() time.Duration {
	next := never
	for _, due := range []time.Duration{j.leaseLimit(), j.maxHoldLimit(), j.killTime(), j.halfwayTime(), j.orphanLimit()} {
		if due > j.now {
			next = min(next, due)
		}
	}
	return next
}

// send signals one process, and returns whether that succeeded. It reports a first process that it may not signal.
func (j *job) send(p process, sig syscall.Signal) bool {
	j.activeAt = j.now
	err := j.kernel.signal(p.pid, sig)
	if err == unix.EPERM && p.pid == j.First {
		j.notef("cannot signal the command: it runs as another user; put sudo before holdfast, not after it")
	}
	return err == nil
}
