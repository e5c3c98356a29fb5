package supervise

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// haveProcfs reports whether /proc is available. anyAlive needs it to exclude one process.
var haveProcfs = exists("/proc/self/stat")

// process is the relevant part of /proc/PID/stat.
type process struct {
	pid, parent, group int
	name               string
	dead               bool // a zombie
}

// listIDs returns the process or thread IDs that a directory of /proc lists.
func listIDs(path string) (found []int) {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()

	names, _ := dir.Readdirnames(-1)
	for _, name := range names {
		if id, err := strconv.Atoi(name); err == nil {
			found = append(found, id)
		}
	}
	return found
}

// processes lists the processes in /proc. It reads a file for each, which can take a second on a busy host.
func processes() (list []process) {
	for _, pid := range listIDs("/proc") {
		if p, ok := readProcess(pid); ok {
			list = append(list, p)
		}
	}
	return list
}

// readProcess returns false if the process no longer exists.
func readProcess(pid int) (process, bool) {
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))

	// The line reads "PID (NAME) STATE PARENT GROUP ...". The name may itself contain spaces and parentheses.
	_, text, _ := strings.Cut(string(raw), " (")
	nameEnd := strings.LastIndexByte(text, ')')
	if nameEnd < 0 {
		return process{}, false
	}

	p := process{pid: pid, name: text[:nameEnd]}
	var state string
	_, err := fmt.Sscan(text[nameEnd+1:], &state, &p.parent, &p.group)
	p.dead = state == "Z" || state == "X"
	return p, err == nil
}

// awaitsReaping reports whether all threads of a process have exited, and its parent has not noticed yet.
func awaitsReaping(pid int) bool {
	p, ok := readProcess(pid)
	return ok && p.dead && len(threads(pid)) == 1
}

// anyAlive reports whether one of the process groups contains a process other than except. Zombies do
// not count, because a container may have no process that reaps them.
func anyAlive(groups []int, except int) bool {
	if !haveProcfs {
		return slices.ContainsFunc(groups, groupExists)
	}
	return len(describeAlive(groups, except)) > 0
}

// describeAlive returns the name and PID of each process that anyAlive counts. It leaves out their
// arguments, which may contain secrets.
func describeAlive(groups []int, except int) (found []string) {
	for _, p := range processes() {
		if !p.dead && p.pid != except && slices.Contains(groups, p.group) {
			found = append(found, fmt.Sprintf("%s[%d]", p.name, p.pid))
		}
	}
	return found
}

// members returns the processes in the process groups. It runs just before signals that have a deadline, so it
// reads no file of any process.
func members(groups []int) (found []int) {
	for _, pid := range listIDs("/proc") {
		group, err := unix.Getpgid(pid)
		if err == nil && slices.Contains(groups, group) {
			found = append(found, pid)
		}
	}
	return found
}

// reapOrphans reaps zombies that were reparented to this process, as PID 1 of a container must. It
// skips the PIDs in ours, which are waited for elsewhere.
func reapOrphans(ours ...int) {
	for _, p := range processes() {
		if p.dead && p.parent == os.Getpid() && !slices.Contains(ours, p.pid) {
			_, _ = unix.Wait4(p.pid, nil, unix.WNOHANG, nil)
		}
	}
}

// processTree returns pid and its descendants. It misses those whose parent has exited.
func processTree(pid int) []int {
	found := []int{pid}
	for i := 0; i < len(found); i++ { // breadth first: found grows meanwhile
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", found[i]))
		for _, list := range lists {
			text, _ := os.ReadFile(list)
			for _, field := range strings.Fields(string(text)) {
				if child, err := strconv.Atoi(field); err == nil {
					found = append(found, child)
				}
			}
		}
	}
	return found
}

// findByMark returns the processes that were started with mark (NAME=value) in their environment.
// It looks only at candidates, because reading the environment of a process that hangs in the kernel can block.
func findByMark(mark string, candidate func(pid int) bool) (found []int) {
	for _, pid := range listIDs("/proc") {
		if !candidate(pid) {
			continue
		}
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // fails for other users' processes
		if slices.Contains(strings.Split(string(env), "\x00"), mark) {
			found = append(found, pid)
		}
	}
	return found
}

// threads returns the thread IDs of a process.
func threads(pid int) []int { return listIDs(fmt.Sprintf("/proc/%d/task", pid)) }

// signalThread signals one thread of this process.
func signalThread(id int, sig unix.Signal) error { return unix.Tgkill(os.Getpid(), id, sig) }
