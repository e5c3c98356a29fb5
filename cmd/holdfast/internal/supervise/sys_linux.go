package supervise

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// bootClock includes the time during which the machine was suspended.
const bootClock = unix.CLOCK_BOOTTIME

// becomeSubreaper makes this process the parent of all its orphaned descendants. It reports whether that has worked,
// and /proc describes them. It does not if it was mounted in another PID namespace.
func becomeSubreaper() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid()) && unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil
}

// signalThread signals one thread of this process.
func signalThread(id int, sig unix.Signal) error { return unix.Tgkill(os.Getpid(), id, sig) }
