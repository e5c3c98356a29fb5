//go:build unix

package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// process is what Linux's /proc/PID/stat says about a process. Only pid is set if that file cannot be read.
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

// readProcess returns false if the process no longer exists, or /proc hides it.
func readProcess(pid int) (process, bool) {
	// The fields after the name, numbered as in proc(5).
	const (
		state, parent, group, session, flags = 3, 4, 5, 6, 9
		startTime, sigIgnore, sigCatch       = 22, 33, 34
	)
	const (
		forkNoExec = 0x40 // the kernel's PF_FORKNOEXEC
		tick       = 10 * time.Millisecond
	)

	// The line reads "PID (NAME) STATE PARENT ...". The name may itself contain spaces and parentheses.
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, text, _ := strings.Cut(string(raw), " (")
	nameEnd := strings.LastIndexByte(text, ')')
	fields := strings.Fields(text[nameEnd+1:])
	if len(fields) <= sigCatch-state {
		return process{pid: pid}, false
	}

	number := func(field int) int64 {
		n, _ := strconv.ParseInt(fields[field-state], 10, 64)
		return n
	}
	return process{
		pid: pid, parent: int(number(parent)), group: int(number(group)), session: int(number(session)),
		name: text[:nameEnd], born: time.Duration(number(startTime)) * tick,
		suspended: fields[0] == "T", forked: number(flags)&forkNoExec != 0,
		ignored: signalSet(number(sigIgnore)), caught: signalSet(number(sigCatch)),
	}, true
}

// String leaves out the arguments, which may contain secrets.
func (p process) String() string {
	if p.pid < 0 {
		return fmt.Sprintf("process group %d", -p.pid)
	}
	return fmt.Sprintf("%s[%d]", p.name, p.pid)
}

// isDetached reports whether p has left the session in which its job began, or ignores SIGHUP although the job did not.
func (p process) isDetached(session int, jobIgnoredHUP bool) bool {
	leftSession := p.isVisible() && p.session != session
	return leftSession || (p.ignored.has(unix.SIGHUP) && !jobIgnoredHUP)
}

// isVisible reports whether /proc has described the process.
func (p process) isVisible() bool { return p.parent != 0 }

// WatchdogName is the process name that a watchdog gives itself. It lacks "holdfast" and "lock", so that a SIGKILL from
// "pkill holdfast" or "pkill -f 'holdfast lock'" leaves a process that ends the job.
const WatchdogName = "job-watchdog"

func (p process) isWatchdog() bool { return p.name == WatchdogName }

var shells = []string{"sh", "ash", "bash", "busybox", "csh", "dash", "fish", "ksh", "mksh", "tcsh", "yash", "zsh"}

// isShell goes by the executable, because the name of a process that runs a script is the script's. Without
// CAP_SYS_PTRACE, as in a container, even root sees only the arguments of another user's process.
func (p process) isShell() bool {
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.pid))
	if err != nil {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid))
		path, _, _ = strings.Cut(string(args), "\x00")
	}
	name := filepath.Base(strings.TrimSuffix(path, " (deleted)"))
	withoutVersion := strings.TrimRight(name, "0123456789.-")
	return slices.Contains(shells, withoutVersion)
}

// inputPipe returns the name of the pipe that is the process's standard input, or "".
func (p process) inputPipe() string { return pipeAt(fmt.Sprintf("/proc/%d/fd/0", p.pid)) }

// outputPipes returns the names of the pipes that the process has open for writing.
func (p process) outputPipes() (pipes []string) {
	const writable = 0o200 // a link in /proc/PID/fd has the mode of its descriptor
	dir := fmt.Sprintf("/proc/%d/fd", p.pid)
	for _, fd := range listIDs(dir) {
		path := fmt.Sprintf("%s/%d", dir, fd)
		pipe := pipeAt(path)
		if pipe == "" {
			continue
		}
		link, err := os.Lstat(path)
		if err == nil && link.Mode()&writable != 0 {
			pipes = append(pipes, pipe)
		}
	}
	return pipes
}

func pipeAt(link string) string {
	name, _ := os.Readlink(link)
	if !strings.HasPrefix(name, "pipe:") {
		return ""
	}
	return name
}

// threads returns the thread IDs of a process.
func threads(pid int) []int { return listIDs(fmt.Sprintf("/proc/%d/task", pid)) }

// listIDs returns the numbers that a directory of /proc lists.
func listIDs(path string) []int {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()

	names, _ := dir.Readdirnames(-1)
	return parseIDs(names)
}

func parseIDs(words []string) (ids []int) {
	for _, word := range words {
		if id, err := strconv.Atoi(word); err == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// signalGroup signals a process group. A watchdog that is in the group leaves it meanwhile, so that it neither gets
// the signal nor counts as a member.
func signalGroup(group int, sig syscall.Signal) error {
	if group == unix.Getpgrp() {
		_ = unix.Setpgid(0, 0)
		defer unix.Setpgid(0, group)
	}
	return unix.Kill(-group, sig)
}

// groupExists reports whether a group contains another process, including a zombie.
func groupExists(group int) bool { return unix.Kill(-group, 0) != unix.ESRCH }
