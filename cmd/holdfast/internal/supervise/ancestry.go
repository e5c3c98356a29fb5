//go:build unix

package supervise

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ProcessID identifies this process for [DetachedFrom], by its PID and PID namespace.
func ProcessID() string { return fmt.Sprintf("%d@%s", os.Getpid(), pidNamespace()) }

// DetachedFrom reports whether the supervisor with the given [ProcessID] may release its lock while this process runs,
// because this process does not descend from it, or belongs to a daemon. It returns false if that cannot be
// determined: without Linux's /proc, or from another PID namespace.
func DetachedFrom(id string) bool {
	pidText, namespace, _ := strings.Cut(id, "@")
	pid, err := strconv.Atoi(pidText)
	if err != nil || namespace == "" || namespace != pidNamespace() {
		return false
	}

	chain, reachesInit := lineage()
	at := slices.IndexFunc(chain, func(p process) bool { return p.pid == pid })
	if at < 0 {
		return reachesInit
	}

	// A daemon is an orphan, and therefore the child of a watchdog.
	supervisor := chain[at]
	for i := range at {
		if chain[i+1].isWatchdog() && chain[i].isDetached(supervisor.session, supervisor.ignored.has(unix.SIGHUP)) {
			return true
		}
	}
	return false
}

// isNested reports whether this process descends from a watchdog.
func isNested() bool {
	chain, _ := lineage()
	return len(chain) > 0 && slices.ContainsFunc(chain[1:], process.isWatchdog)
}

// lineage returns this process and its ancestors, as far as /proc shows them.
func lineage() (chain []process, reachesInit bool) {
	for pid := os.Getpid(); pid > 0; {
		p, ok := readProcess(pid)
		if !ok {
			return chain, pid == 1
		}
		chain = append(chain, p)
		pid = p.parent
	}
	return chain, true
}

// pidNamespace returns the name of this process's PID namespace, or "" if it is unknown.
func pidNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/pid")
	return name
}
