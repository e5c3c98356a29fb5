//go:build integration

package supervise

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startAndKillWatchdog returns when the supervisor has taken over. The script must print a PID, which is returned.
func startAndKillWatchdog(t *testing.T, s setup, script string) (*trial, int) {
	tr := start(t, s, "echo $PPID; "+script)
	watchdog := tr.pid()
	pid := tr.pid()
	tr.expectHeld() // until the watchdog has reported the start
	kill(t, watchdog, unix.SIGKILL)
	tr.expectLog("the watchdog process is gone")
	return tr, pid
}

func TestTakeoverKeepsTheJobAndItsExitCode(t *testing.T) {
	tr, step := startAndKillWatchdog(t, setup{}, inShell(stubborn)+" & read line; exit 5")
	tr.expectHeld()
	tr.proceed()
	tr.expectLog("the key stays held")
	tr.expectHeld()
	kill(t, step, unix.SIGKILL)
	tr.expectResult(Result{Code: 5})
}

func TestTakeoverKeepsTheDeadlines(t *testing.T) {
	each(t, endlessJobs, func(t *testing.T, script string) {
		const lease = 10 * time.Second
		tr, pid := startAndKillWatchdog(t, setup{Lease: lease}, script)
		endsWithin(t, pid, tr.renew(lease/3), lease)
		if got := tr.result(); !got.Lost {
			t.Errorf("%+v", got)
		}
	})
}

func TestTakeoverKeepsTheSignals(t *testing.T) {
	tr, _ := startAndKillWatchdog(t, setup{}, `trap "exit 0" TERM; echo $$; `+idle)
	tr.signal(unix.SIGTERM)
	tr.expectResult(Result{Stopped: true})
}

// The supervisor has replaced a shell, whose background process is no part of the job.
func TestTakeoverLeavesOlderChildrenAlone(t *testing.T) {
	tr := start(t, setup{}, "echo $PPID; read line", within("sh", "-c", `sleep 600 & echo $!; sleep 0.1; exec "$@"`, "sh"))
	older := tr.pid()
	watchdog := tr.pid()
	tr.expectHeld()
	kill(t, watchdog, unix.SIGKILL)
	tr.expectLog("the watchdog process is gone")
	tr.proceed()
	tr.expectResult(Result{})
	if !isRunning(older) {
		t.Error("the older process was terminated")
	}
}

// A watchdog that stayed suspended would keep no deadline, and report no exit.
func TestSuspendedWatchdogIsContinued(t *testing.T) {
	tr := start(t, setup{}, "echo $PPID; read line; exit 6")
	_ = unix.Kill(tr.pid(), unix.SIGSTOP)
	tr.proceed()
	tr.expectResult(Result{Code: 6})
}

// Scripts end their helpers with "kill 0".
func TestWatchdogIsOutsideTheCommandsGroup(t *testing.T) {
	for script, code := range map[string]int{`kill -9 0`: 137, `trap "" TERM; kill 0; sleep 0.2`: 0} {
		tr := start(t, setup{}, script)
		tr.expectResult(Result{Code: code})
		if log := tr.read("log"); log != "" {
			t.Errorf("%s: %s", script, log)
		}
	}
}
