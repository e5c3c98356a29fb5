//go:build linux

package conformance

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// restrictedProc precedes a command to run it with only the processes' directories in /proc, as systemd's ProcSubset=pid
// does. There is no /proc/uptime then, so a runtime has only a coarser clock, or none, that counts suspensions.
var restrictedProc = []string{"unshare", "--mount", "sh", "-ec", `mount -t proc -o subset=pid proc /proc; exec "$@"`, "sh"}

// holdTime spans several steps of a clock with whole seconds.
const holdTime = 3500 * time.Millisecond

// clockCases fail for a client whose clock runs fast.
var clockCases = []testCase{
	{"minimum-hold:real-time", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: long, AtLeastMS: minimum})
		r := c.sent(n, a)
		r.Grant(7)
		a.granted(7)
		time.Sleep(holdTime)
		a.release(0).succeeds()
		release := c.next(n, "R")
		end := release.At.Add(millis(int(release.DelayMS)))
		c.require(!end.Before(a.started.Add(millis(minimum))), "the release ends the minimum early: %v", release)
	}},
	{"maximum-hold:real-time", func(c *trial) {
		a := c.leadAtMost(c.connected(), maximum)
		c.lostAtMaximum(a, a.started)
	}},
}

func skipWithoutRestrictedProc(t *testing.T) {
	ownTest(t)
	if out, err := shell(quote(restrictedProc...) + " test ! -e /proc/uptime").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: mounting /proc with subset=pid needs root, util-linux and Linux 5.8: %v: %s", err, out)
	}
}

func TestLibrariesWithRestrictedProc(t *testing.T) {
	t.Parallel()
	skipWithoutRestrictedProc(t)
	for _, c := range jobClients(t) {
		if c.holderOnly {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			runCases(t, "exec "+quote(restrictedProc...)+" sh -c "+quote(c.adapter), clockCases)
		})
	}
}

func TestLockCommandWithRestrictedProc(t *testing.T) {
	t.Parallel()
	skipWithoutRestrictedProc(t)
	cluster := clustertest.Start(t, 1)
	cluster.WaitReady()
	lock := func(args ...string) *exec.Cmd {
		return shell(quote(restrictedProc...) + " " + quote(clustertest.Binary(t), "lock", "--endpoints", cluster.Endpoints()) + " " + quote(args...))
	}

	started := time.Now()
	if out, err := lock("minimum", "--at-least", "4m", "--", "sleep", strconv.Itoa(int(holdTime.Seconds()))).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	remaining := millis(int(cluster.Query("minimum").RemainingMS))
	if held := time.Since(started) + remaining; held < 4*time.Minute {
		t.Errorf("the key is taken for %v, less than its minimum", held)
	}

	// The child leaves the process group, so the supervisor has to find it in /proc.
	started = time.Now()
	out, err := lock("maximum", "--at-most", holdTime.String(), "--", "sh", "-c", "setsid sleep 600 >/dev/null 2>&1 & echo $!; wait").Output()
	child, _ := strconv.Atoi(strings.TrimSpace(string(out)))
	if child == 0 {
		t.Fatalf("the job did not start: %v", err)
	}
	if ran := time.Since(started); err == nil || ran < holdTime {
		t.Errorf("the job ended after %v with %v, want a failure at its maximum", ran, err)
	}
	if stat, err := os.ReadFile("/proc/" + strconv.Itoa(child) + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
		_ = syscall.Kill(child, syscall.SIGKILL)
		t.Error("the job's child has outlived the lock")
	}
}
