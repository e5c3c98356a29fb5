//go:build unix

package supervise

import (
	"encoding/gob"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// link is the supervisor's connection to the watchdog process.
type link struct {
	pid    int // 0 once it has been reaped
	socket *os.File
	out    *gob.Encoder
	states <-chan state  // closed when the watchdog is gone
	skew   time.Duration // a lower bound on how far its sinceBoot is ahead of ours

	// group is a new process group for the command. Its leader is a zombie until the command has started.
	group int
}

// startWatchdog starts the watchdog in a process group of its own, and waits until it is ready. It passes on the
// command's standard files.
func startWatchdog(cmd Command) (*link, error) {
	// The watchdog's end keeps its number, because any fixed one could belong to a file that the command inherits.
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	unix.CloseOnExec(fds[0])
	l := &link{socket: openSocket(fds[0])}
	l.pid, err = spawn(cmd.Watchdog, strconv.Itoa(fds[1]), cmd.Stdin.Fd(), cmd.Out.Fd(), cmd.Err.Fd())
	_ = unix.Close(fds[1])
	if err == nil {
		l.group, err = newGroup(cmd.Watchdog)
	}

	in := gob.NewDecoder(l.socket)
	var hello greeting
	if err == nil {
		err = in.Decode(&hello)
	}
	if err != nil {
		l.close(false)
		return nil, err
	}
	l.out = gob.NewEncoder(l.socket)
	l.states = receive[state](in)

	// Fallback clocks have no common origin. The greeting's delay makes deadlines early, never late.
	ourTime := sinceBoot()
	sameClock := hello.Exact && clockError() == nil
	if !sameClock {
		l.skew = hello.Now - ourTime
	}
	return l, nil
}

// newGroup creates a process group by starting a leader and killing it. The command must not lead its group, or its
// "exec setsid" would fork and look like a daemon. Nor should the watchdog, which "kill -9 0" would then reach.
func newGroup(watchdog []string) (int, error) {
	const noSocket = "-1"
	leader, err := spawn(watchdog, noSocket)
	if err == nil {
		_ = unix.Kill(leader, unix.SIGKILL)
	}
	return leader, err
}

// spawn starts the watchdog's program as the leader of a new process group.
func spawn(watchdog []string, socket string, files ...uintptr) (int, error) {
	argv := slices.Concat([]string{os.Args[0]}, watchdog[1:], []string{socket}) // a name that an operator recognizes in ps
	pid, err := syscall.ForkExec(watchdog[0], argv, &syscall.ProcAttr{
		Env: os.Environ(), Files: files, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		return 0, fmt.Errorf("run %s: %w", watchdog[0], err)
	}
	return pid, nil
}

// now returns the time on the watchdog's clock.
func (l *link) now() time.Duration { return sinceBoot() + l.skew }

// signal signals the watchdog, unless it has been reaped.
func (l *link) signal(sig syscall.Signal) {
	if l.pid != 0 {
		_ = unix.Kill(l.pid, sig)
	}
}

// close reaps the leader of the group, and the watchdog unless it stays. A container may have no process that reaps
// orphans. Call it only before the start of the job, or when that is over.
func (l *link) close(watchdogStays bool) {
	l.socket.Close()
	if l.states != nil {
		for range l.states { // until its goroutine has ended
		}
	}

	if l.group != 0 {
		_, _ = unix.Wait4(l.group, nil, 0, nil)
	}
	if !watchdogStays {
		l.signal(unix.SIGKILL) // it may have been stopped
		l.awaitExit()
	}
}

func (l *link) awaitExit() {
	if l.pid != 0 {
		_, _ = unix.Wait4(l.pid, nil, 0, nil)
		l.pid = 0
	}
}
