//go:build unix

package supervise

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// ProcessID identifies this process for [DetachedFrom], by its PID and PID namespace.
func ProcessID() string { return fmt.Sprintf("%d@%s", os.Getpid(), pidNamespace()) }

// DetachedFrom reports whether this process is known not to descend from the process with the given
// [ProcessID], as happens to a background job when its parent exits. It returns false if that cannot be
// determined: without Linux's /proc, or from another PID namespace.
func DetachedFrom(id string) bool {
	pidText, namespace, _ := strings.Cut(id, "@")
	ancestor, err := strconv.Atoi(pidText)
	if err != nil || namespace == "" || namespace != pidNamespace() {
		return false
	}

	// Follow the chain of parents until it reaches the ancestor, or ends at init.
	for pid := os.Getppid(); pid != ancestor; {
		if pid <= 1 {
			return true
		}
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, field, _ := strings.Cut(string(status), "\nPPid:")
		if _, err := fmt.Sscan(field, &pid); err != nil {
			return false
		}
	}
	return false
}

// pidNamespace returns the name of this process's PID namespace, or "" if it is unknown.
func pidNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/pid")
	return name
}
