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

// seesGroups says that living can leave out one process: with /proc.
var seesGroups = exists("/proc/self/stat")

// process is what /proc says of one.
type process struct {
	pid, parent, group int
	dead               bool // and not collected yet
}

func processes() (list []process) {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		text, _ := os.ReadFile(path) // it may have ended
		begin, name := strings.IndexByte(string(text), ' '), strings.LastIndexByte(string(text), ')')
		if name < 0 {
			continue
		}
		var p process
		var state string
		if _, err := fmt.Sscan(string(text[:begin])+string(text[name+1:]), &p.pid, &state, &p.parent, &p.group); err == nil {
			p.dead = state == "Z" || state == "X"
			list = append(list, p)
		}
	}
	return list
}

// living tells whether one of the process groups has a process besides one. What is dead and not collected yet
// does not count: in a container there may be nobody who does that.
func living(groups []int, besides int) bool {
	if !seesGroups {
		return slices.ContainsFunc(groups, answers)
	}
	return slices.ContainsFunc(processes(), func(p process) bool {
		return !p.dead && p.pid != besides && slices.Contains(groups, p.group)
	})
}

// collectOrphans does what the first process of a container has to do for all who have lost their parent. Others
// wait for those that are ours.
func collectOrphans(ours ...int) {
	for _, p := range processes() {
		if p.dead && p.parent == os.Getpid() && !slices.Contains(ours, p.pid) {
			_, _ = unix.Wait4(p.pid, nil, unix.WNOHANG, nil)
		}
	}
}

// family lists a process and those that descend from it, as far as their parents live.
func family(pid int) []int {
	found := []int{pid}
	for i := 0; i < len(found); i++ {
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

// marked lists the processes that were started with this NAME=value in their environment.
func marked(mark string) (found []int) {
	for _, p := range processes() {
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.pid)) // not that of other users
		if slices.Contains(strings.Split(string(env), "\x00"), mark) {
			found = append(found, p.pid)
		}
	}
	return found
}
