//go:build unix

package supervise

import (
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// workerAge is how long a fork must have stayed with its parent to count as its worker. The parent of a daemon exits sooner.
const workerAge = 500 * time.Millisecond

// facts is what the job remembers about a process, because /proc will not show it later.
type facts struct {
	Born      time.Duration // tells the process from a later one with the same PID
	AdoptedAt time.Duration // when it was first seen as an orphan, or 0

	Detached bool // as an orphan, it has been seen outside the session or ignoring SIGHUP
	OfDaemon bool // it descends from a daemon
	OldFork  bool // it is a fork that had stayed with its parent for workerAge, and became an orphan before any stop or end
	Bound    bool // it was part of the job at a stop, or a SIGKILL has orphaned it, so it is no daemon

	Owed        syscall.Signal // the stop signal that it has been spared so far, or 0
	HadTERM     bool
	HadKILL     bool
	HandlesTERM bool // at a stop. Some programs ignore SIGTERM once their shutdown has begun.
}

func (j *job) factsOf(p process) facts {
	if f, ok := j.Known[p.pid]; ok && (f.Born == p.born || !p.isVisible()) { // a process can become hidden
		return f
	}
	return facts{Born: p.born}
}

func (j *job) remember(p process, change func(*facts)) {
	f := j.factsOf(p)
	change(&f)
	j.Known[p.pid] = f
}

// look begins a step. It reaps the children that have exited, and lists the others.
func (j *job) look() {
	j.now = j.kernel.now()
	j.cpuAtStep = j.kernel.cpuTime()
	j.children = nil
	_, hasChildren := j.reap()
	j.complete = true
	if j.tree != nil && hasChildren {
		j.kernel.refresh()
		j.children = j.tree.children(self)

		// A child that has exited since the first reap may have left orphans that the list lacks. An empty list
		// means that /proc hides a child.
		reaped, _ := j.reap()
		j.complete = len(reaped) == 0 && len(j.children) > 0
		j.children = slices.DeleteFunc(j.children, func(p process) bool { return slices.Contains(reaped, p.pid) || j.isOlder(p) })
	}

	j.trackGroups()
	for _, p := range j.children {
		if !j.isFirst(p) {
			j.observeOrphan(p)
		}
	}
	j.bindLateOrphans()
	j.trackDaemons()
}

// glance is a cheap substitute for a step that no event has caused. It suffices, and returns true, only if the first
// process is the only child and no deadline is due.
func (j *job) glance() bool {
	now := j.kernel.now()
	isUndisturbed := !j.exited() && !j.stopped() && !j.ending() && !j.killed()
	wasAlone := j.complete && len(j.children) == 1
	if !isUndisturbed || !wasAlone || now >= j.nextDeadline() || j.kernel.mayHaveOrphans(j.First) {
		return false
	}

	j.now = now
	j.calmAt = now
	j.stepCosts = [2]time.Duration{}
	j.trackGroups()
	return true
}

// trackDaemons lists the descendants of the daemons, which remain daemons when they become orphans. It keeps the
// previous list too, because a process that is orphaned during a step may be missing from both of its listings.
func (j *job) trackDaemons() {
	current := make(map[int]time.Duration)
	for _, p := range j.children {
		f := j.factsOf(p)
		if f.Detached && !f.OldFork && !f.Bound {
			for _, descendant := range j.tree.all(p) {
				current[descendant.pid] = descendant.born
			}
		}
	}
	j.daemonTrees = [2]map[int]time.Duration{current, j.daemonTrees[0]}
}

func (j *job) descendsFromDaemon(p process) bool {
	return slices.ContainsFunc(j.daemonTrees[:], func(list map[int]time.Duration) bool {
		born, ok := list[p.pid]
		return ok && born == p.born
	})
}

// reap collects the state changes of all children. It returns the PIDs of those that have exited, and whether any remain.
func (j *job) reap() (reaped []int, hasChildren bool) {
	if first, ok := j.kernel.process(j.First); ok && !j.exited() { // /proc still describes a zombie
		j.IgnoresHUP = first.ignored.has(unix.SIGHUP)
	}

	hasChildren = j.kernel.reap(func(pid int, status unix.WaitStatus) {
		j.noteStatus(pid, status)
		if !status.Stopped() {
			reaped = append(reaped, pid)
		}
	})
	return reaped, hasChildren
}

// noteStatus records the exit or suspension of a child.
func (j *job) noteStatus(pid int, status unix.WaitStatus) {
	isFirst := pid == j.First && !j.exited()
	if status.Stopped() {
		group := j.kernel.groupOf(pid)
		standsForTheJob := isFirst || (j.exited() && group == j.group())
		if standsForTheJob {
			j.Suspensions++
			j.SuspendedBy = status.StopSignal()
		}
		return
	}

	delete(j.Known, pid)
	if isFirst {
		j.ExitedAt = j.now
		j.Status = status
	}
	if j.exited() || j.stopped() {
		j.activeAt = j.now
	}
}

// trackGroups adds a group that the first process has created, as timeout(1) and interactive shells do. It drops the
// groups that have ended, because their IDs may be reused.
func (j *job) trackGroups() {
	j.Groups = slices.DeleteFunc(j.Groups, func(group int) bool { return !j.kernel.groupExists(group) })
	createdGroup := !j.exited() && j.kernel.groupExists(j.First)
	if createdGroup && !slices.Contains(j.Groups, j.First) {
		j.Groups = append(j.Groups, j.First)
	}
}

func (j *job) isFirst(p process) bool { return p.pid == j.First && !j.exited() }

// isNewOrphan reports whether p was adopted after the last step with a complete listing.
func (j *job) isNewOrphan(p process) bool { return j.factsOf(p).AdoptedAt > j.calmAt }

// hasLostAParent reports whether this step has found the first process's exit, or a new orphan.
func (j *job) hasLostAParent() bool {
	return j.ExitedAt > j.calmAt || slices.ContainsFunc(j.children, j.isNewOrphan)
}

// isOlder reports whether a child was started before the job. A supervisor that has taken over can have such children,
// from the shell that it has replaced, or as PID 1.
func (j *job) isOlder(p process) bool { return p.isVisible() && p.born < j.FirstBorn }

// bornAt returns when a process was started, on the job's clock.
func (j *job) bornAt(p process) time.Duration { return j.StartedAt + p.born - j.FirstBorn }

func (j *job) observeOrphan(p process) {
	j.remember(p, func(f *facts) {
		switch {
		case f.AdoptedAt != 0:
		case j.descendsFromDaemon(p):
			f.AdoptedAt = j.now
			f.Detached = true
			f.OfDaemon = true
		default:
			firstWasJustKilled := j.ExitedAt > j.calmAt && j.diedOf(unix.SIGKILL)
			// A step of another user outlives the SIGKILL, and may start a daemon later, for which the run must not wait.
			jobWasJustKilled := j.killed() && !j.NamedDenied
			f.AdoptedAt = j.now
			f.OldFork = p.forked && j.now-j.bornAt(p) > workerAge && !j.stopped() && !j.ending()
			f.Bound = f.Bound || firstWasJustKilled || jobWasJustKilled
		}

		// A daemon may detach itself only after its parent's exit.
		f.Detached = f.Detached || p.isDetached(j.sessionOf(p), j.plan.UnderNohup || j.IgnoresHUP)
	})
}

// sessionOf returns the job's session as it applies to p. A session that the first process has created is the job's too.
func (j *job) sessionOf(p process) int {
	if p.session == j.First {
		return j.First
	}
	return j.plan.Session
}

// classify divides the children into the members, which keep the key with their descendants, and the daemons.
func (j *job) classify() (members, daemons []process) {
	if j.tree == nil {
		return j.groupsAsMembers(), nil
	}

	var mayBeHelpers []process
	for _, p := range j.children {
		switch {
		case j.isBound(p):
			members = append(members, p)
		case j.factsOf(p).Detached && !j.isWorker(p):
			daemons = append(daemons, p)
		default:
			mayBeHelpers = append(mayBeHelpers, p)
		}
	}

	helpers, others := j.helpers(daemons, mayBeHelpers, members)
	return append(members, others...), append(daemons, helpers...)
}

// isBound reports whether p is a member whatever it does to detach itself.
func (j *job) isBound(p process) bool { return j.isFirst(p) || j.factsOf(p).Bound }

// isWorker reports whether a detached orphan is what a failed master has left of its work.
func (j *job) isWorker(p process) bool {
	failed := j.exited() && j.code() != 0
	if !failed || !j.factsOf(p).OldFork {
		return false
	}

	// A script passes on the death of its master as 128 and the signal. ssh and others fail with 255.
	if j.code() > 128 && j.code() < 255 {
		return true
	}

	// Each backend of PostgreSQL leads a session. A server that detaches itself by two forks, as mongod does, leads none.
	if p.session == p.pid {
		return true
	}

	// Such a server leaves the job's session. The workers of a master under nohup stay in it.
	if p.session == j.sessionOf(p) {
		return true
	}

	// Such a server also gives up the job's output, and a worker keeps it.
	outputs, isKnown := j.kernel.outputs(p.pid)
	return !isKnown || slices.ContainsFunc(outputs, func(id fileID) bool { return slices.Contains(j.plan.Outputs, id) })
}

// groupsAsMembers returns the members of a job without a tree.
func (j *job) groupsAsMembers() (members []process) {
	if j.sparesAllButFirst() {
		members = append(members, process{pid: j.First})
	}
	for _, group := range j.Groups {
		if j.kernel.signal(-group, 0) != unix.ESRCH {
			members = append(members, process{pid: -group, group: group, suspended: true}) // it may be
		}
	}
	return members
}

func (j *job) members() []process {
	members, _ := j.classify()
	return members
}

// isGone reports whether only daemons are left of the job.
func (j *job) isGone(members []process) bool { return j.exited() && j.complete && len(members) == 0 }

// leavesRunning reports whether the run ends although members may be left.
func (j *job) leavesRunning() bool {
	exitedByItself := j.exited() && !j.Status.Signaled() && !j.stopped() && !j.ending() && !j.killed()
	return j.plan.LeaveRunning && exitedByItself
}
