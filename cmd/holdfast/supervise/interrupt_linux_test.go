//go:build integration

package supervise

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A busy machine can preempt a thread after it has taken SIGINT from the kernel and before its handler
// runs. A tracer stops it at exactly that point.
func TestWatchdogReportsInterruptOnStalledThread(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	runtime.LockOSThread() // ptrace accepts requests only from the thread that attached
	defer runtime.UnlockOSThread()
	for i := range 4 {
		wd, err := startWatchdog([]string{os.Args[0]}, time.Second, false)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(wd.close)
		wd.onTerminal = true
		all := threads(wd.group())
		resume := stallInterrupt(t, wd.group(), all[i%len(all)])
		wd.write(time.Second, msgReport)
		readable(wd.stdout, 50*time.Millisecond) // time for a premature answer
		resume()
		wd.close()
		if !wd.interrupted {
			t.Errorf("thread %d: the SIGINT was not reported", i)
		}
	}
}

// stallInterrupt sends SIGINT to a thread, and keeps it from the handler until resume is called.
func stallInterrupt(t *testing.T, pid, thread int) (resume func()) {
	t.Helper()
	if err := unix.PtraceSeize(thread); err != nil {
		t.Skipf("this machine does not allow ptrace: %v", err)
	}
	if err := unix.Tgkill(pid, thread, unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	for {
		var status unix.WaitStatus
		if _, err := unix.Wait4(thread, &status, unix.WALL, nil); err != nil {
			t.Fatal(err)
		}
		if status.StopSignal() == unix.SIGINT {
			break
		}
		_ = unix.PtraceCont(thread, int(status.StopSignal())) // the Go runtime's SIGURG
	}
	return func() {
		_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_DETACH, uintptr(thread), 0, uintptr(unix.SIGINT), 0, 0)
		if errno != 0 { // the watchdog has exited, and only the tracer can reap this thread
			_, _ = unix.Wait4(thread, nil, unix.WALL, nil)
		}
	}
}
