//go:build integration

package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/seccomptest"
)

// TestClockGettimeDenied runs a node and "holdfast lock" under a seccomp filter. Leases must expire,
// but not early, the command must outlive its first lease, and each process must warn once.
func TestClockGettimeDenied(t *testing.T) {
	t.Parallel()
	c := New(t, 1)
	node := c.Nodes[0]
	node.Within = seccomptest.Wrapper()
	c.Start()
	c.WaitReady()

	args := append(seccomptest.Wrapper(), Binary(t), "lock", "job", "--lease", "4s", "--endpoints", c.Endpoints(), "--", "sleep", "5")
	lock := StartProcess(t, nil, args[0], args[1:]...)

	sent := time.Now()
	node.Dial().Lock("abandoned", 2)
	c.Obtain("abandoned", 2)
	if took := time.Since(sent); took < 2*time.Second {
		t.Errorf("a lease of 2 s ended after %v", took)
	}
	if code := lock.Wait(Patience); code != 0 {
		t.Errorf("lock exited with code %d: %s", code, lock.Err)
	}
	for name, log := range map[string]string{"serve": node.Log(), "lock": lock.Err.String()} {
		if n := strings.Count(log, "clock_gettime: operation not permitted"); n != 1 {
			t.Errorf("%s warned %d times, want once:\n%s", name, n, log)
		}
	}
}
