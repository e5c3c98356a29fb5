//go:build unix

package supervise

import (
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// groups are the process groups of a command: the one it was started in, and those that its
// processes have made for themselves.
type groups struct {
	first   int    // its first process, while the number is known to be its own; otherwise 0
	mark    string // in the environment of its processes; empty once the first has been known
	started int
	own     int   // made by the first process: timeout(1) and interactive shells do that; 0 for none
	jobs    []int // made by others: an interactive shell gives one to each of its jobs
}

// look finds out which groups there are now. What it found before is forgotten: a group's number may
// have become another's since.
func (g *groups) look() {
	if g.first != 0 {
		g.jobs = nil
	}
	g.lookAgain()
}

// lookAgain adds what has come since the last look, a short while ago. Who has lost his parent
// meanwhile is known only from then.
func (g *groups) lookAgain() {
	var pids []int
	switch {
	case g.first != 0:
		pids = family(g.first)
	case g.mark != "":
		pids = marked(g.mark)
	}
	if group := g.current(); group != g.started {
		g.own = group
	}
	for _, pid := range pids {
		group, err := unix.Getpgid(pid)
		if err == nil && group != g.started && group != g.own && group != unix.Getpgrp() && !slices.Contains(g.jobs, group) {
			g.jobs = append(g.jobs, group)
		}
	}
}

// current is the group in which the first process is now.
func (g *groups) current() int {
	if g.first != 0 {
		if group, err := unix.Getpgid(g.first); err == nil && group != unix.Getpgrp() {
			return group
		}
	}
	return g.started
}

// signal sends to every process in the groups of the first one. That they are gone already is
// no error. The group it was started in comes last: the leash is in it.
func (g *groups) signal(sig syscall.Signal) {
	if group := g.current(); group != g.started {
		g.own = group
	}
	if g.own != 0 {
		_ = unix.Kill(-g.own, sig)
	}
	_ = unix.Kill(-g.started, sig)
}

// signalJobs sends to the other groups that look has found.
func (g *groups) signalJobs(sig syscall.Signal) {
	for _, group := range g.jobs {
		_ = unix.Kill(-group, sig)
	}
}

// forget drops the groups that have ended: their numbers may become others'.
func (g *groups) forget() {
	g.jobs = slices.DeleteFunc(g.jobs, func(group int) bool { return !answers(group) })
	if g.first == 0 && g.own != 0 && !answers(g.own) {
		g.own = 0
	}
}

// answers tells whether a group has a process, be it one that is dead and not collected yet.
func answers(group int) bool { return unix.Kill(-group, 0) != unix.ESRCH }

// gone tells whether the last process has ended, but for the leash, which is in the group that the
// command was started in. It is asked only after the first one was reaped.
func (g *groups) gone(leash int) bool {
	all := append(slices.Clone(g.jobs), g.started)
	if g.own != 0 {
		all = append(all, g.own)
	}
	return !living(all, leash)
}
