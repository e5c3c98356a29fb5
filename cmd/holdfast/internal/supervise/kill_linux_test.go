package supervise

import (
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// On a starved host, one step can outlast waitAfterKill, and the job can start processes during it.
func TestEachProcessGetsSIGKILLBeforeTheRunGivesUp(t *testing.T) {
	now := time.Second
	j := newJob(plan{}, state{KilledAt: now}, true, func() time.Duration { return now })
	step := func(after, duration time.Duration) {
		j.now = now + after
		now = j.now + duration
		j.tree.refresh()
		j.act()
	}

	for range 3 {
		child := exec.CommandContext(t.Context(), "sleep", "3600")
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = child.Wait() })
		p, _ := readProcess(child.Process.Pid)
		j.children = append(j.children, p) // its zombie stays listed, like a process that is blocked in the kernel

		step(2*waitAfterKill, 2*waitAfterKill)
		if j.Over {
			t.Fatalf("the run gave up at once: %q", j.Notes)
		}

		// The child exits only if it has been killed. WNOWAIT leaves its zombie.
		if err := unix.Waitid(unix.P_PID, p.pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
			t.Fatal(err)
		}
	}

	step(waitAfterKill, 0)
	if j.Over {
		t.Fatalf("the run gave up early: %q", j.Notes)
	}
	step(time.Millisecond, 0)
	if !j.Over || !j.Remains {
		t.Errorf("the run still waits for processes that have survived SIGKILL")
	}
}
