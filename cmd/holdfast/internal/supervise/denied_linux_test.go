//go:build integration

package supervise

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/internal/testutil/seccomptest"
)

func init() {
	denials["prctl"] = seccomptest.DenySubreaper
	denials["clock"] = func() error {
		sinceBoot()
		return seccomptest.DenyClocks()
	}
}

// The supervisor has read the boot clock before the denial and the watchdog has not, so their clocks differ by the
// machine's uptime.
func TestClockDeniedLater(t *testing.T) {
	t.Parallel()
	const lease = 10 * time.Second
	tr := start(t, setup{Lease: lease, Deny: "clock"}, stubborn)
	pid := tr.pid()
	tr.expectLog("falling back to Go's clocks")
	deadline := tr.freeze(lease / 2)
	endsWithin(t, pid, deadline, lease)
	if early := time.Until(deadline); early > lease/10 {
		t.Errorf("the watchdog killed the command %v before the deadline", early)
	}
}

// Without a subreaper, the job is its process group, as on macOS.
func TestGroupKeepsTheKeyWithoutASubreaper(t *testing.T) {
	each(t, map[string]string{
		"first group":   inShell(stubborn) + " &",
		"created group": inOwnGroup(inShell(stubborn) + " & read line"),
	}, func(t *testing.T, script string) {
		tr := start(t, setup{Deny: "prctl"}, script)
		step := tr.pid()
		tr.expectHeld()
		tr.proceed()
		tr.expectLog("the key stays held for its other processes: process group ")
		kill(t, step, unix.SIGKILL)
		tr.expectResult(Result{})
	})
}

func TestGroupIsEndedWithoutASubreaper(t *testing.T) {
	type ending struct {
		event func(*trial)
		want  Result
	}
	each(t, map[string]ending{
		"failure":   {(*trial).proceed, Result{Code: 3}},
		"stop":      {func(tr *trial) { tr.signal(unix.SIGTERM) }, Result{Code: 143}},
		"lost lock": {(*trial).breakLock, Result{Code: 143, Lost: true}},
	}, func(t *testing.T, c ending) {
		tr := start(t, setup{Deny: "prctl", KillAfter: time.Second}, inShell(stubborn)+" & read line; exit 3")
		step := tr.pid()
		c.event(tr)
		got := tr.result()
		if got.Code != c.want.Code || got.Lost != c.want.Lost || isRunning(step) {
			t.Errorf("%+v, want %+v; the step is running: %v", got, c.want, isRunning(step))
		}
	})
}

func TestMixedModeWithoutASubreaper(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{Deny: "prctl", KillMode: KillMixed}, reporter("master", reporter("worker", "")))
	master := tr.pid()
	worker := tr.pid()
	tr.signal(unix.SIGTERM)
	tr.expect("master SIGTERM")
	tr.expectSignals("worker", worker)
	kill(t, master, unix.SIGALRM)
	tr.expectSignals("worker", worker, unix.SIGTERM)
}
