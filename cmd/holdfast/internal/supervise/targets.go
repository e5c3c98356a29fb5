//go:build unix

package supervise

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// KillMode selects the processes that get a stop signal at once. The others get it if they become orphans.
type KillMode string

const (
	// KillAuto lets a program stop its own children, and stops the steps of a script; see "Stops" in the package documentation.
	KillAuto KillMode = "auto"
	// KillMixed signals only the first process, and the orphans once it has exited.
	KillMixed KillMode = "mixed"
	// KillGroup signals all processes.
	KillGroup KillMode = "group"
)

// targets returns member and those of its descendants that get a stop signal together with it. Parents come first, so
// that a shell has the signal before its step ends.
func (j *job) targets(member process, sig syscall.Signal) []process {
	switch {
	case j.plan.Mode == KillGroup:
		return j.tree.own(member)
	case j.plan.Mode == KillMixed && !j.MayBeTyped:
		return []process{member}
	case sig == unix.SIGTERM:
		return j.termTargets(member, true)
	}

	// A program that moves a child to another group shields it from the terminal's signals, which can have another
	// meaning there, as for PostgreSQL's backends. A shell's step moves by itself, as timeout(1) does.
	return j.tree.below([]process{member}, func(parent, child process) bool {
		isShielded := child.group != parent.group && !j.kernel.isShell(parent.pid)
		return !isShielded && !crossesLock(parent, child)
	})
}

// termTargets returns the processes from p downward that get SIGTERM in KillAuto. chosen means that p is one of them.
func (j *job) termTargets(p process, chosen bool) []process {
	// A shell runs its trap only after the current step, and does not pass the signal on to that step.
	isShell := j.kernel.isShell(p.pid)
	traps := isShell && (j.guessesHandlers || (p.caught | p.ignored).has(unix.SIGTERM))

	var below []process
	stepIsChosen := false
	for _, child := range j.tree.children(p.pid) {
		if isLeftToParent(child, p, isShell) || crossesLock(p, child) {
			continue
		}
		found := j.termTargets(child, traps)
		stepIsChosen = stepIsChosen || (len(found) > 0 && found[0].pid == child.pid)
		below = append(below, found...)
	}

	// A script whose step is stopped must not go on to its next step.
	if chosen || traps || (isShell && stepIsChosen) {
		return append([]process{p}, below...)
	}
	return below
}

// isLeftToParent reports whether a child and its descendants are their parent's to stop. A scheduler or an init puts
// each child into a group of its own, and stops them in its own order. "su -c" and "runuser -c" also give their
// child a group, but kill it 2 s after a SIGTERM, so the trap of a script would never get its turn.
func isLeftToParent(child, parent process, parentIsShell bool) bool {
	return !parentIsShell && !parent.isSu() && (child.forked || child.group != parent.group)
}

// spareSu cancels the SIGTERM of each su whose child is a target that catches it. su would send that child a second
// one, which enters a trap twice, and kills bash in the middle of its EXIT trap.
func (j *job) spareSu(targets []process) {
	if j.plan.Mode == KillGroup {
		return
	}

	for _, p := range targets {
		parent, _ := j.kernel.process(p.parent)
		if parent.isSu() && p.caught.has(unix.SIGTERM) && j.factsOf(parent).Owed == unix.SIGTERM {
			j.remember(parent, func(f *facts) {
				f.Owed = 0
				f.HadTERM = true
			})
		}
	}
}
