//go:build integration

package supervise

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A busy machine can preempt a thread after it has taken SIGINT from the kernel and before its handler
// runs. A tracer stops it at exactly that point, and the command exits with 0 meanwhile.
func TestStopOnStalledThreadIsNoSuccess(t *testing.T) {
	runtime.LockOSThread() // ptrace accepts requests only from the thread that attached
	defer runtime.UnlockOSThread()
	for i := range 4 {
		// A shell stands between the test and the supervisor, so that only the tracer waits for the latter.
		tr := start(t, setup{}, `trap "" INT; echo $PPID; read line`, within("sh", "-c", `"$@"; exit`, "sh"))
		watchdog, _ := readProcess(tr.pid())
		resume := stallInterrupt(t, watchdog.parent, i)
		tr.proceed()
		time.Sleep(50 * time.Millisecond) // time for a premature result
		resume()
		tr.expectResult(Result{Stopped: true})
	}
}

// On a terminal, it is the watchdog that gets Ctrl-C.
func TestCtrlCOnStalledThreadIsNoSuccess(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for i := range 4 {
		s := startSession(t, setup{}, "terminal", `trap "" INT; echo watchdog $PPID; read line`)
		resume := stallInterrupt(t, pidIn(t, s.await("watchdog ")), i)
		fmt.Fprintln(s.window)
		time.Sleep(50 * time.Millisecond)
		resume()
		s.await("code 0, stopped true")
	}
}

// An inner shell exits, and the watchdog adopts its step before it learns of Ctrl-C. The first process is still running.
func TestCtrlCOnStalledThreadBindsAnOrphan(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const step = `setsid sh -c "echo step began; sleep 1.5; echo step ended"`
	for i := range 2 {
		s := startSession(t, setup{}, "terminal", `trap "" INT; echo watchdog $PPID; sh -c '`+step+` & read line'; read line`)
		watchdog := pidIn(t, s.await("watchdog "))
		s.await("step began")
		time.Sleep(2 * maxPollInterval) // only a process that is older than the last poll counts
		resume := stallInterrupt(t, watchdog, i)
		fmt.Fprintln(s.window)
		time.Sleep(2 * maxPollInterval)
		resume()
		fmt.Fprintln(s.window)
		s.await("step ended")
		s.await("code 0, stopped true")
	}
}

// stallInterrupt sends SIGINT to a process's nth thread, and keeps it from the handler until resume is called.
func stallInterrupt(t *testing.T, pid, n int) (resume func()) {
	t.Helper()
	all := threads(pid)
	thread := all[n%len(all)]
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
		if errno != 0 { // the process has exited, and only the tracer can reap this thread
			_, _ = unix.Wait4(thread, nil, unix.WALL, nil)
		}
	}
}
