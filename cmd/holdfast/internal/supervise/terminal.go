//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// terminal is the controlling terminal. All methods do nothing on a nil terminal.
//
// The command runs in its own process group, and only the foreground group can read from the terminal
// and receives Ctrl-C. An interactive command therefore starts in the foreground. Any other command
// gets the foreground when it first tries to read; until then a pager in the same pipeline keeps it.
type terminal struct {
	file            *os.File
	interactive     bool // stdin and stdout are the terminal: the command is interactive
	supervisorGroup int
	modes           *term.State // as they were before the command started; nil if unknown

	given   bool      // the supervisor has given the foreground away, and has not reclaimed it
	givenTo int       // the group that it was last given to
	givenAt time.Time // when that happened
}

// lateStopWindow is how long after the command got the terminal an earlier stop for it may still be
// reported.
const lateStopWindow = time.Second

// openTerminal returns nil if the process has no controlling terminal.
func openTerminal(stdin, stdout *os.File) *terminal {
	file, err := os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return nil
	}
	t := &terminal{file: file, supervisorGroup: unix.Getpgrp()}
	t.interactive = term.IsTerminal(int(stdin.Fd())) && term.IsTerminal(int(stdout.Fd()))
	t.modes, _ = term.GetState(int(file.Fd()))
	return t
}

func (t *terminal) close() {
	if t != nil {
		t.file.Close()
	}
}

// startInForeground reports whether the command should start in the foreground.
func (t *terminal) startInForeground() bool {
	return t.heldBySupervisor() && t.interactive
}

// heldBySupervisor reports whether the supervisor's group is in the foreground.
func (t *terminal) heldBySupervisor() bool { return t != nil && t.foreground() == t.supervisorGroup }

// afterStart records whether the command is started in the foreground. That also holds after a
// failed exec, because the forked process has already taken the foreground. Taking the terminal back
// from the background raises SIGTTOU, so that signal is ignored.
func (t *terminal) afterStart(given bool, group int) {
	if t == nil {
		return
	}
	t.given = given
	t.givenTo = group
	t.givenAt = time.Now()
	signal.Ignore(unix.SIGTTOU)
}

// giveForeground moves one of the command's groups to the foreground, if the supervisor or another of the
// command's groups has it. It reports whether the group has just got the terminal.
func (t *terminal) giveForeground(group int) bool {
	if t == nil {
		return false
	}

	foreground := t.foreground()
	if t.given && foreground == group {
		// Either it tried to read just before it got the terminal, or it is a nested supervisor that
		// stops itself on Ctrl-Z.
		return time.Since(t.givenAt) < lateStopWindow
	}

	heldBySupervisor := foreground == t.supervisorGroup
	heldByEarlierGroup := t.givenToOther(group) && foreground == t.givenTo
	if !heldBySupervisor && !heldByEarlierGroup {
		return false
	}

	if err := unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, group); err != nil {
		t.reclaimForeground(false) // it is in its own session: the supervisor receives Ctrl-C and forwards it
		return false
	}
	t.givenTo = group
	t.given = true
	t.givenAt = time.Now()
	return true
}

// heldBy reports whether this group of the command is in the foreground.
func (t *terminal) heldBy(group int) bool { return t != nil && t.given && t.foreground() == group }

// foregroundIsGone reports whether the terminal was given away, and its foreground group has ended.
func (t *terminal) foregroundIsGone() bool {
	return t != nil && t.given && !groupExists(t.foreground())
}

// givenToOther reports whether the terminal was given to a group that the command has since left for this one.
func (t *terminal) givenToOther(group int) bool { return t != nil && t.given && t.givenTo != group }

// reclaimForeground returns the foreground to the supervisor's group if it was given away, and reports whether
// it did. With restore it also resets the terminal modes, which a killed full-screen command leaves
// changed. It leaves the terminal alone if another live group, such as the user's shell, has it. A
// foreground group that no longer exists is taken to be the killed command's.
func (t *terminal) reclaimForeground(restore bool) bool {
	if t == nil || !t.given {
		return false
	}

	t.given = false
	switch foreground := t.foreground(); {
	case foreground == t.supervisorGroup: // it is back already
	case foreground == t.givenTo || !groupExists(foreground):
		_ = unix.IoctlSetPointerInt(int(t.file.Fd()), unix.TIOCSPGRP, t.supervisorGroup)
	default:
		return false
	}

	if restore && t.modes != nil {
		_ = term.Restore(int(t.file.Fd()), t.modes)
	}
	return true
}

// foreground returns the terminal's foreground group, or -1 if that cannot be read.
func (t *terminal) foreground() int {
	group, err := unix.IoctlGetInt(int(t.file.Fd()), unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return group
}
