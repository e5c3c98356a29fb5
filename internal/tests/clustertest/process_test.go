//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// Tests send requests right after a pause, and rely on getting no answer.
func TestSignalWaitsForAStop(t *testing.T) {
	t.Parallel()
	p := StartProcess(t, nil, "nice", "sleep", "1000")
	for round := range 100 {
		p.Signal(syscall.SIGSTOP)
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
		if err != nil || !strings.Contains(string(status), "T (stopped)") {
			t.Fatalf("round %d: the process has not stopped: %v\n%s", round, err, status)
		}
		p.Signal(syscall.SIGCONT)
	}
}
