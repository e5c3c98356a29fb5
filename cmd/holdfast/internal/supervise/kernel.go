//go:build unix

package supervise

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// self stands for the calling process where a kernel takes a PID.
const self = 0

// A kernel is all that a job uses of the operating system. The processes fork and exit between any two calls.
// [host] is the real one, and the tests simulate another.
type kernel interface {
	now() time.Duration
	cpuTime() time.Duration // of this process

	// showsHandlers reports whether process.caught and process.ignored are known.
	showsHandlers() bool

	// mayHaveOrphans is a cheap test for children of self other than the first process.
	mayHaveOrphans(first int) bool
	// refresh must precede a series of calls of children.
	refresh()
	// children returns the children of self or of a descendant, including zombies.
	children(parent int) []process
	// process returns false if the process no longer exists, or is hidden.
	process(pid int) (process, bool)
	isShell(pid int) bool
	groupOf(pid int) int
	// groupExists reports whether a group contains a process, which may be self or a zombie.
	groupExists(group int) bool
	// input returns what a writer to the process's standard input has open: a pipe, or the peer of a socket.
	input(pid int) (fileID, bool)
	// outputs returns the files that the process has open for writing. It returns false if the list may be incomplete,
	// because the process is exiting or may not be inspected.
	outputs(pid int) ([]fileID, bool)
	// awaitedPipe returns the process's standard input if it sleeps in a read of that, and it is a pipe without a name
	// which the job has not inherited.
	awaitedPipe(pid int) (fileID, bool)

	// reap reports each child that has exited or stopped, without blocking. It returns whether any child remains.
	reap(report func(pid int, status unix.WaitStatus)) (hasChildren bool)
	// signal is kill(2), but a signal for a group leaves out self.
	signal(pid int, sig syscall.Signal) error
	// flushSignals returns when each signal that self has been sent is in its channel.
	flushSignals()
}
