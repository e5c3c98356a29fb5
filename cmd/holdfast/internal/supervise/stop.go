//go:build unix

package supervise

import (
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sameStopWindow is how long after a stop the same signal counts as a part of it. timeout(1) signals the supervisor and
// then the supervisor's group, and a busy machine can delay the second signal.
const sameStopWindow = 500 * time.Millisecond

// stop handles a request to stop. It lists the processes before any gets the signal, so the commands of a trap are not
// among them. passOn sends the signal.
func (j *job) stop(sig syscall.Signal, receivedAt time.Duration, mayBeTyped bool) {
	members := j.members()
	if !j.beginStop(sig, receivedAt, mayBeTyped, members) {
		return
	}
	for _, p := range j.tree.own(members...) {
		j.owe(p, j.effectiveSignal(p, sig))
	}
}

// stopTyped handles a signal that the terminal has sent to the watchdog's group. A trap may be running already, so
// only the processes that are older than the previous step are known to have been part of the job.
func (j *job) stopTyped(sig syscall.Signal) {
	existed := func(p process) bool { return j.bornAt(p) <= j.calmAt }
	for _, p := range j.children {
		if j.isNewOrphan(p) && existed(p) && !j.belongsToDaemon(p) { // the signal has orphaned it
			j.remember(p, func(f *facts) { f.Bound = true })
		}
	}

	members := j.members()
	if !j.beginStop(sig, j.now, true, members) { // timeout(1) repeats our own signal to its group
		return
	}
	if sig == unix.SIGINT {
		j.CtrlCs++
	}

	j.typed = &typedStop{signal: sig, calmAt: j.calmAt}
	j.oweTyped(members...)

	// passOn looks only below the members that are owed a signal.
	for _, member := range members {
		if member.group == j.kernel.groupOf(self) {
			j.deliver(j.targets(member, sig))
		}
	}
}

// belongsToDaemon reports whether a new orphan is no part of the job, although it has appeared together with a typed
// stop. The watchdog of an inner lock becomes an orphan in order to shelter that lock's daemons.
func (j *job) belongsToDaemon(p process) bool { return p.isWatchdog() || j.factsOf(p).OfDaemon }

// typedStop is a signal from the terminal, until a complete listing has shown all processes that it has orphaned.
type typedStop struct {
	signal syscall.Signal
	calmAt time.Duration // the processes that were started by then were part of the job
}

// oweTyped notes which of the roots and their descendants were part of the job at the typed stop, and have not had its signal.
func (j *job) oweTyped(roots ...process) {
	foreground := j.kernel.groupOf(self)
	for _, p := range j.tree.own(roots...) {
		owed := j.effectiveSignal(p, j.typed.signal)
		if p.group == foreground && owed == j.typed.signal {
			owed = 0
		}
		if j.bornAt(p) <= j.typed.calmAt && !p.isWatchdog() {
			j.owe(p, owed)
		}
	}
}

// bindLateOrphans completes a typed stop. Its signal ends processes while stopTyped lists them, so a child can have been
// missing both among the orphans and below its parent.
func (j *job) bindLateOrphans() {
	if j.typed == nil {
		return
	}

	mayLackMore := !j.complete
	for _, p := range j.children {
		f := j.factsOf(p)
		wasMissed := f.AdoptedAt == j.now && !f.Bound
		if wasMissed && !j.belongsToDaemon(p) {
			j.oweTyped(p)
			mayLackMore = true // the same can happen to its children
		}
	}
	if !mayLackMore {
		j.typed = nil
	}
}

// beginStop records a stop. It returns false for a repeated signal of the previous one.
func (j *job) beginStop(sig syscall.Signal, receivedAt time.Duration, mayBeTyped bool, members []process) bool {
	if j.isRepeat(sig, receivedAt) {
		return false
	}
	if !j.stopped() {
		j.StoppedAt = j.now
		j.StoppedAfterExit = j.exited() && j.ExitedAt <= j.calmAt && !j.isGone(members)
	}
	j.StopSignal = sig
	j.LastStopAt = j.now
	j.MayBeTyped = mayBeTyped
	return true
}

// isRepeat reports whether a signal is a part of the previous stop.
func (j *job) isRepeat(sig syscall.Signal, receivedAt time.Duration) bool {
	return sig == j.StopSignal && receivedAt-j.LastStopAt < sameStopWindow
}

// effectiveSignal replaces a signal that p ignores with SIGTERM, if no first process is left to stop p. The background
// jobs of a script ignore Ctrl-C.
func (j *job) effectiveSignal(p process, sig syscall.Signal) syscall.Signal {
	if j.StoppedAfterExit && p.ignored.has(sig) {
		return unix.SIGTERM
	}
	return sig
}

// end begins the termination of a job that may not go on. SIGKILL follows at killTime.
func (j *job) end(reason string) {
	members := j.members()
	if j.ending() || j.isGone(members) {
		return
	}
	j.EndedAt = j.now
	j.MayBeTyped = false
	j.notef("%s: terminating the command", reason)
	j.oweTERM(members...)
}

// owe notes that p is to get sig when its turn comes.
func (j *job) owe(p process, sig syscall.Signal) {
	j.remember(p, func(f *facts) {
		f.Bound = true
		f.Owed = sig
		f.HandlesTERM = f.HandlesTERM || p.caught.has(unix.SIGTERM)
	})
}

// oweTERM notes that the roots and their descendants are to get SIGTERM, unless they have had one.
func (j *job) oweTERM(roots ...process) {
	for _, p := range j.tree.own(roots...) {
		if !j.factsOf(p).HadTERM {
			j.owe(p, unix.SIGTERM)
		}
	}
}

// passOn signals each member that is owed a signal, and those of its descendants that the kill mode selects. A
// process that is spared gets its turn if it becomes an orphan.
func (j *job) passOn(members []process) {
	for _, member := range members {
		sig := j.factsOf(member).Owed
		mustWait := j.sparesAllButFirst() && !j.isFirst(member)
		if sig == 0 || mustWait {
			continue
		}

		j.oweLateChildren(member, sig)
		family := j.tree.own(member)
		targets := j.targets(member, sig)
		j.spareSu(targets)
		j.deliver(targets)
		j.wake(family)
	}
}

// oweLateChildren notes that the descendants which were started since the stop are to get sig too. It leaves out the
// children of a process that has had its signal, because they may be the cleanup of a trap.
func (j *job) oweLateChildren(member process, sig syscall.Signal) {
	spared := j.tree.below([]process{member}, func(parent, child process) bool {
		f := j.factsOf(parent)
		hadSignal := f.Bound && f.Owed == 0
		return !hadSignal && !crossesLock(parent, child)
	})
	for _, p := range spared {
		if !j.factsOf(p).Bound {
			j.owe(p, sig)
		}
	}
}

// sparesAllButFirst reports whether only the first process may be signalled now.
func (j *job) sparesAllButFirst() bool {
	return j.plan.Mode == KillMixed && !j.MayBeTyped && !j.exited()
}

// deliver sends each process the signal that it is owed, if any.
func (j *job) deliver(processes []process) {
	for _, p := range processes {
		sig := j.factsOf(p).Owed
		if sig == 0 {
			continue
		}
		j.send(p, sig)
		j.remember(p, func(f *facts) {
			f.Owed = 0
			f.HadTERM = f.HadTERM || sig == unix.SIGTERM
		})
	}
}

// wake continues the suspended processes, which could neither handle a signal nor finish their work.
func (j *job) wake(processes []process) {
	for _, p := range processes {
		if p.suspended {
			j.send(p, unix.SIGCONT)
		}
	}
}

// terminateTheRest sends SIGTERM to the processes that have had none. After end, it leaves out those that were started
// since then: they are a trap's cleanup, which may use all the time until the SIGKILL.
func (j *job) terminateTheRest(members []process) {
	j.TerminatedTheRest = true
	if !j.ending() {
		j.notef("terminating the processes that the command has left behind: %s", names(members))
		j.oweTERM(members...)
	}

	everyone := j.tree.own(members...)
	j.deliver(everyone)
	j.wake(everyone)
}

// hurryOrphans ends the orphans on which a stop has had no effect. One that handles SIGTERM may take its time.
func (j *job) hurryOrphans(orphans []process) {
	for _, p := range orphans {
		f := j.factsOf(p)
		switch {
		case p.ignored.has(unix.SIGTERM) && !f.HandlesTERM:
			j.oweTERM(p) // for its children
			j.sendSIGKILL(p)
		case !f.HadTERM:
			j.oweTERM(p)
		}
	}
}

// kill sends SIGKILL to all processes. Those that start meanwhile become orphans, which the next step kills.
func (j *job) kill() {
	members := j.members()
	if !j.killed() {
		j.KilledAt = j.now
	}
	if j.sendSIGKILL(j.tree.all(members...)...) {
		j.KilledAt = j.kernel.now() // on a busy machine, this step may have begun long ago
	}
}

// sendSIGKILL kills processes. It names those that had no SIGKILL before, and returns whether there were any.
func (j *job) sendSIGKILL(processes ...process) bool {
	var killed []process
	for _, p := range processes {
		if j.send(p, unix.SIGKILL) && !j.factsOf(p).HadKILL {
			killed = append(killed, p)
			j.remember(p, func(f *facts) { f.HadKILL = true })
		}
	}
	if len(killed) > 0 {
		j.notef("sent SIGKILL to %s", names(killed))
	}
	return len(killed) > 0
}

// forward sends a signal that is no request to stop to the command's groups.
func (j *job) forward(sig syscall.Signal) {
	isUserSignal := sig == unix.SIGUSR1 || sig == unix.SIGUSR2
	if isUserSignal && j.plan.Mode == KillMixed {
		j.signalFirst(sig)
		return
	}
	for _, group := range j.Groups {
		_ = j.kernel.signal(-group, sig)
	}
}

func (j *job) signalFirst(sig syscall.Signal) {
	if !j.exited() {
		j.send(process{pid: j.First}, sig)
	}
}

// signalOtherGroups signals the processes that the terminal and forward do not reach. The watchdog of an inner lock
// must keep running.
func (j *job) signalOtherGroups(sig syscall.Signal) {
	for _, p := range j.tree.all(j.members()...) {
		if !slices.Contains(j.Groups, p.group) && !p.isWatchdog() {
			j.send(p, sig)
		}
	}
}
