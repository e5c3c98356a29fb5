//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"slices"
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

func TestNoProcessOutlivesItsTest(t *testing.T) {
	t.Parallel()
	isAlive := func(pid string) bool {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return err == nil && !strings.Contains(string(stat), ") Z ")
	}
	start := func(t *testing.T) []string {
		const script = `sleep 1000 >&- 2>&- & echo $!; setsid sleep 1000 >&- 2>&- & echo $!`
		p := StartProcess(t, nil, "sh", "-c", script)
		p.Wait(Patience)
		pids := strings.Fields(p.Out.String())
		if len(pids) != 2 {
			t.Fatalf("the script has started %v: %s", pids, p.Err)
		}
		return pids
	}

	own := start(t)
	var left []string
	t.Run("script", func(t *testing.T) { left = start(t) })
	Eventually(t, func() error {
		if slices.ContainsFunc(left, isAlive) {
			return fmt.Errorf("one of %v has outlived its test", left)
		}
		return nil
	})
	if !isAlive(own[0]) || !isAlive(own[1]) {
		t.Errorf("the end of another test has killed one of %v", own)
	}
}
