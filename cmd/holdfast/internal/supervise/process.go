//go:build unix

package supervise

import (
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// process is what Linux's /proc/PID/stat says about a process. If that file cannot be read, only pid and perhaps session are set.
type process struct {
	pid                    int // as for kill(2), a negative number stands for a process group
	parent, group, session int
	name                   string
	born                   time.Duration // since the machine's boot
	suspended              bool
	forked                 bool // it still runs its parent's program
	ignored, caught        signalSet
}

type signalSet uint64

func (s signalSet) has(sig syscall.Signal) bool { return s&(1<<(sig-1)) != 0 }

// String leaves out the arguments, which may contain secrets.
func (p process) String() string {
	if p.pid < 0 {
		return fmt.Sprintf("process group %d", -p.pid)
	}
	return fmt.Sprintf("%s[%d]", p.name, p.pid)
}

// isDetached reports whether p has left the session in which its job began, or ignores SIGHUP although the job did not.
func (p process) isDetached(session int, jobIgnoredHUP bool) bool {
	leftSession := p.session > 0 && p.session != session
	return leftSession || (p.ignored.has(unix.SIGHUP) && !jobIgnoredHUP)
}

// isVisible reports whether /proc has described the process.
func (p process) isVisible() bool { return p.parent != 0 }

// isSu reports whether p is su or runuser, which pass SIGTERM on to their child, and kill it 2 s later.
func (p process) isSu() bool { return p.name == "su" || p.name == "runuser" }

// WatchdogName is the process name that a watchdog gives itself. It lacks "holdfast" and "lock", so that a SIGKILL from
// "pkill holdfast" or "pkill -f 'holdfast lock'" leaves a process that ends the job.
const WatchdogName = "job-watchdog"

func (p process) isWatchdog() bool { return p.name == WatchdogName }
