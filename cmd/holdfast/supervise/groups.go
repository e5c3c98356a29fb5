//go:build unix

package supervise

import (
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// groups tracks the process groups of a command: the one it was started in and those that its processes
// have created.
type groups struct {
	firstPID int    // of the command's first process; 0 if unknown or possibly reused
	mark     string // environment marker of its processes; cleared once firstPID is known
	mixed    bool   // Command.MixedKill: scans also cover the descendants of every member of the groups

	initial int   // the group that the command was started in
	own     int   // created by the first process, as timeout(1) and interactive shells do; 0 if none
	jobs    []int // created by other processes, such as the jobs of an interactive shell
}

// scan finds the command's current groups. It discards earlier results, because their group IDs may
// have been reused. Without the first process it keeps them, because no process tree leads to them again.
func (g *groups) scan() {
	if g.firstPID != 0 {
		g.jobs = nil
	}
	g.extendScan()
}

// extendScan adds the groups created since a recent scan. It keeps that scan's results, which are the
// only record of processes that have been orphaned in the meantime.
func (g *groups) extendScan() {
	var pids []int
	switch {
	case g.firstPID != 0:
		pids = processTree(g.firstPID)
	case g.mark != "":
		pids = findByMark(g.mark, func(int) bool { return true })
	}

	if group := g.current(); group != g.initial {
		g.own = group
	}
	g.addGroupsOf(pids)
	if !g.mixed {
		return
	}

	for _, member := range members(g.all()) {
		if !slices.Contains(pids, member) {
			tree := processTree(member)
			g.addGroupsOf(tree)
			pids = append(pids, tree...)
		}
	}
}

// scanOrphans adds the groups of the processes that have mark in their environment, because no process
// tree leads to them once the command has exited. It skips daemons, which have a session of their own.
func (g *groups) scanOrphans(mark string) {
	ourSession, _ := unix.Getsid(0)
	mayBeOrphan := func(pid int) bool {
		session, err := unix.Getsid(pid)
		_, isNew := g.groupOf(pid)
		return err == nil && session == ourSession && isNew
	}
	g.addGroupsOf(findByMark(mark, mayBeOrphan))
}

// terminateOrphans sends SIGTERM to the groups of orphans and of their descendants, and reports those groups. It
// works in the background, because reading environments is slow and can block, and must not delay the SIGKILL.
func (g *groups) terminateOrphans(mark string) <-chan []int {
	wider := *g
	wider.jobs = slices.Clone(g.jobs)
	found := make(chan []int, 1)
	go func() {
		known := len(wider.jobs)
		wider.scanOrphans(mark)
		if len(wider.jobs) > known {
			wider.extendScan()
		}

		wider.jobs = wider.jobs[known:]
		found <- wider.jobs
		wider.signalJobs(unix.SIGTERM)
		wider.signalJobs(unix.SIGCONT)
	}()
	return found
}

// addGroupsOf adds the new groups of processes to jobs.
func (g *groups) addGroupsOf(pids []int) {
	for _, pid := range pids {
		if group, isNew := g.groupOf(pid); isNew {
			g.jobs = append(g.jobs, group)
		}
	}
}

// groupOf returns a process's group. isNew is false for a known group, and for the caller's own.
func (g *groups) groupOf(pid int) (group int, isNew bool) {
	group, err := unix.Getpgid(pid)
	known := group == g.initial || group == g.own || slices.Contains(g.jobs, group)
	return group, err == nil && !known && group != unix.Getpgrp()
}

// current returns the first process's current group.
func (g *groups) current() int {
	if g.firstPID != 0 {
		if group, err := unix.Getpgid(g.firstPID); err == nil && group != unix.Getpgrp() {
			return group
		}
	}
	return g.initial
}

// signal signals the first process's groups, ignoring those that no longer exist. The initial group
// comes last, because the watchdog is in it.
func (g *groups) signal(sig syscall.Signal) {
	if group := g.current(); group != g.initial {
		g.own = group
	}
	if g.own != 0 {
		_ = unix.Kill(-g.own, sig)
	}
	_ = unix.Kill(-g.initial, sig)
}

// signalFirst signals only the first process, unless it has exited.
func (g *groups) signalFirst(sig syscall.Signal) {
	if g.firstPID != 0 {
		_ = unix.Kill(g.firstPID, sig)
	}
}

// signalJobs signals the other groups that scan has found.
func (g *groups) signalJobs(sig syscall.Signal) {
	for _, group := range g.jobs {
		_ = unix.Kill(-group, sig)
	}
}

// kill scans once more, and sends SIGKILL to all groups. The watchdog, given by its PID, dies with them.
func (g *groups) kill(watchdog int) {
	if g.mixed {
		g.freeze(watchdog)
	}
	g.extendScan()
	g.signalJobs(unix.SIGKILL)
	g.signal(unix.SIGKILL)
}

// freeze sends SIGSTOP to the members of all groups, except the watchdog. Workers that were spared the SIGTERM are still
// at work, and a group that one of them created between the last scan and the SIGKILL would survive.
func (g *groups) freeze(watchdog int) {
	for range 2 { // the second round covers the processes that were started during the first
		for _, pid := range members(g.all()) {
			if pid != watchdog {
				_ = unix.Kill(pid, unix.SIGSTOP)
			}
		}
		g.extendScan()
	}
}

// prune drops the groups that no longer exist, because their IDs may be reused.
func (g *groups) prune() {
	g.jobs = slices.DeleteFunc(g.jobs, func(group int) bool { return !groupExists(group) })
	if g.firstPID == 0 && g.own != 0 && !groupExists(g.own) {
		g.own = 0
	}
}

// groupExists reports whether a group contains a process, including a zombie.
func groupExists(group int) bool { return unix.Kill(-group, 0) != unix.ESRCH }

// gone reports whether all processes have exited except the watchdog, which is in the initial group.
// Call it only after the first process has been reaped.
func (g *groups) gone(watchdog int) bool { return !anyAlive(g.all(), watchdog) }

// all returns the IDs of all known groups.
func (g *groups) all() []int {
	all := append(slices.Clone(g.jobs), g.initial)
	if g.own != 0 {
		all = append(all, g.own)
	}
	return all
}
