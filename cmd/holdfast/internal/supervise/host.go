//go:build unix

package supervise

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// childrenFile lists the children of a thread. A kernel without CONFIG_PROC_CHILDREN lacks it.
var childrenFile = "/proc/%d/task/%d/children"

// host is the real kernel. It reads no file of the machine's other processes, or without childrenFile each one's only once.
type host struct {
	skew        time.Duration // what now adds to sinceBoot
	hasHandlers bool          // see showsHandlers
	adopted     *os.File      // the main thread's childrenFile, or nil

	// Only without childrenFile:
	byParent  map[int][]int // as of the last refresh
	strangers map[int]bool  // processes that are not descendants, and therefore can never become one
}

func newHost(skew time.Duration) *host {
	// A Go program always catches signals. gVisor does not show that, and its childrenFile names each thread of a child.
	own, _ := readProcess(os.Getpid())
	h := &host{skew: skew, hasHandlers: own.caught != 0}
	if h.hasHandlers {
		h.adopted, _ = os.Open(fmt.Sprintf(childrenFile, own.pid, own.pid))
	}
	return h
}

func (h *host) hasChildrenFile() bool { return h.adopted != nil }

// mayHaveOrphans relies on Linux giving each orphan to the subreaper's main thread.
func (h *host) mayHaveOrphans(first int) bool {
	var text [32]byte
	n, err := h.adopted.ReadAt(text[:], 0)
	pids := strings.TrimSpace(string(text[:n]))
	return err != io.EOF || (pids != "" && pids != strconv.Itoa(first))
}

func (h *host) showsHandlers() bool { return h.hasHandlers }

func (h *host) now() time.Duration { return sinceBoot() + h.skew }

// cpuTime returns 0 if the system does not say.
func (*host) cpuTime() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func (h *host) refresh() {
	if h.hasChildrenFile() {
		return
	}

	ownPID := os.Getpid()
	strangers := make(map[int]bool, len(h.strangers)) // a new map drops the PIDs that may be reused
	h.byParent = make(map[int][]int)
	for _, pid := range listIDs("/proc") {
		if h.strangers[pid] {
			strangers[pid] = true
			continue
		}

		p, ok := readProcess(pid)
		switch {
		case !ok || pid == ownPID:
		case p.parent == 0 || h.strangers[p.parent] || strangers[p.parent]:
			strangers[pid] = true
		default:
			h.byParent[p.parent] = append(h.byParent[p.parent], pid)
		}
	}
	h.strangers = strangers
}

func (h *host) children(parent int) (found []process) {
	if parent == self {
		parent = os.Getpid()
	}

	pids := h.byParent[parent]
	if h.hasChildrenFile() {
		for _, thread := range threads(parent) {
			text, _ := os.ReadFile(fmt.Sprintf(childrenFile, parent, thread))
			pids = append(pids, parseIDs(strings.Fields(string(text)))...)
		}
	}

	for _, pid := range pids {
		p, ok := readProcess(pid)
		if !ok { // hidepid hides a process that forbids tracing, as ssh-agent does
			p.session, _ = unix.Getsid(pid)
		}
		found = append(found, p)
	}
	return found
}

func (*host) process(pid int) (process, bool) { return readProcess(pid) }

func (*host) groupOf(pid int) int {
	group, _ := unix.Getpgid(pid)
	return group
}

func (*host) groupExists(group int) bool { return groupExists(group) }

func groupExists(group int) bool { return unix.Kill(-group, 0) != unix.ESRCH }

func (*host) reap(report func(pid int, status unix.WaitStatus)) bool { return waitAll(report) }

// waitAll reports each child that has exited or stopped, without blocking. It returns whether any child remains.
func waitAll(report func(pid int, status unix.WaitStatus)) (hasChildren bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WUNTRACED, nil)
		switch {
		case err == unix.EINTR:
		case pid <= 0:
			return err == nil
		default:
			report(pid, status)
		}
	}
}

func (*host) flushSignals() { flushSignals() }

// signal takes a watchdog out of the group that it signals, so that it neither gets the signal nor counts as a member.
func (*host) signal(pid int, sig syscall.Signal) error {
	if pid < 0 && -pid == unix.Getpgrp() {
		_ = unix.Setpgid(0, 0)
		defer unix.Setpgid(0, -pid)
	}
	return unix.Kill(pid, sig)
}
