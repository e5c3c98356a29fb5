//go:build unix

package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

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

var shells = []string{"sh", "ash", "bash", "busybox", "csh", "dash", "fish", "ksh", "mksh", "tcsh", "yash", "zsh"}

// isShell goes by the executable, because the name of a process that runs a script is the script's. Without
// CAP_SYS_PTRACE, as in a container, even root sees only the arguments of another user's process.
func (*host) isShell(pid int) bool {
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		path, _, _ = strings.Cut(string(args), "\x00")
	}
	name := filepath.Base(strings.TrimSuffix(path, " (deleted)"))
	withoutVersion := strings.TrimRight(name, "0123456789.-")
	return slices.Contains(shells, withoutVersion)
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
