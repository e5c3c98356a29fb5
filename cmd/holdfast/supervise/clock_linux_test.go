//go:build integration

package supervise

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/testutil/seccomptest"
)

// TestClockDeniedLater runs in a child process, because a seccomp filter cannot be removed. The
// supervisor has read the boot clock before the denial and the watchdog has not, so their clocks differ
// by the machine's uptime.
func TestClockDeniedLater(t *testing.T) {
	const role = "clock denied"
	if os.Getenv(roleEnv) != role {
		child := exec.Command(os.Args[0], "-test.run=^TestClockDeniedLater$", "-test.timeout=1m")
		child.Env = append(os.Environ(), roleEnv+"="+role)
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	began, before := time.Now(), sinceBoot()
	if err := seccomptest.DenyClocks(); err != nil {
		t.Fatal(err)
	}
	if step := sinceBoot() - before; step < 0 || step > time.Since(began) || clockError() == nil {
		t.Fatalf("the clock moved by %v, error %v", step, clockError())
	}

	t.Setenv(roleEnv, "watchdog")
	l, err := startWatchdog([]string{os.Args[0]}, 0, false)
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	const lease = time.Second
	l.setDeadline(msgHeld, before+lease, nil)
	_ = l.stdout.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := l.stdout.Read(make([]byte, 1)); os.IsTimeout(err) { // it dies with its group
		t.Error("the watchdog missed its deadline")
	}
	if took := time.Since(began); took < lease/2 {
		t.Errorf("the watchdog killed its group after %v of %v", took, lease)
	}
}
