//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// endlessStep prints its PID, and ends only with SIGKILL.
const endlessStep = `trap "" TERM INT; echo step $$; exec sleep 600`

// stepRuns returns a function that reports whether the endlessStep that printed line is running, and ends it.
func stepRuns(t *testing.T, line string) func() bool {
	t.Helper()
	pid, err := strconv.Atoi(strings.TrimPrefix(line, "step "))
	if err != nil {
		t.Fatal(err)
	}
	return func() bool { return !isZombie(pid) && syscall.Kill(pid, syscall.SIGKILL) == nil }
}

func TestStepsOfAFailedRunEndBeforeTheRetry(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	const step = `sh -c '` + endlessStep + `'`
	for name, c := range map[string]struct {
		step, end       string
		retried, stop   bool
		stepOutlivesRun bool
		code            int
	}{
		"failure":             {step: step, end: "exit 3", retried: true, code: 3},
		"own group":           {step: inOwnGroup(endlessStep), end: "exit 3", retried: true, code: 3},
		"crash":               {step: inOwnGroup(endlessStep), end: "kill -9 $$", retried: true, code: 137},
		"clean shutdown":      {step: step, end: "exit 0", retried: true, stop: true},
		"success":             {step: step, end: "exit 0", retried: true, stepOutlivesRun: true},
		"success with kill 0": {step: step, end: `trap "" TERM; kill 0; exit 0`, retried: true, stepOutlivesRun: true},
		"daemon":              {step: "setsid " + step, end: "exit 3", retried: true, code: 3, stepOutlivesRun: true},
		"no retry":            {step: step, end: "exit 3", code: 3, stepOutlivesRun: true},
	} {
		logged := make(chan string, 8)
		log := func(format string, args ...any) { logged <- fmt.Sprintf(format, args...) }
		cmd := Command{Lease: time.Minute, Retried: c.retried, Leash: []string{os.Args[0]}, Log: log}
		tr := startWith(t, newFakeLock(time.Hour), cmd,
			fmt.Sprintf(`trap '%s' TERM WINCH; %s & while :; do sleep 0.01; done`, c.end, c.step))
		line := tr.line()
		runs := stepRuns(t, line)
		if c.stop {
			tr.signals <- syscall.SIGTERM
		} else {
			tr.signals <- syscall.SIGWINCH
		}
		if got, want := tr.finish(), (Result{Started: true, Code: c.code, Stopped: c.stop}); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
		if got := runs(); got != c.stepOutlivesRun {
			t.Fatalf("%s: the step is running: %v", name, got)
		}
		if !c.stepOutlivesRun {
			pid := "[" + strings.TrimPrefix(line, "step ") + "]"
			if got := <-logged; !strings.Contains(got, "sleep"+pid) && !strings.Contains(got, "sh"+pid) {
				t.Errorf("%s: the log does not name the step: %s", name, got)
			}
		}
	}
}

// An inner supervisor does not wait for the steps that its command leaves behind, so the outer one must find them.
func TestStepsUnderInnerSupervisorsEndBeforeTheRetry(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	t.Setenv("STEP", endlessStep)
	// The command substitution returns when the step has printed its PID and closed its output.
	script := `echo "$(sh -c "$STEP >/dev/null" &)"`
	for depth := 1; depth <= 2; depth++ {
		name := fmt.Sprint("SCRIPT", depth)
		t.Setenv(name, script)
		script = fmt.Sprintf(`%s=supervisor %s "$%s"`, roleEnv, os.Args[0], name)

		cmd := Command{Lease: time.Minute, Retried: true, Leash: []string{os.Args[0]}, Log: t.Logf}
		tr := startWith(t, newFakeLock(time.Hour), cmd, script+"; exit 3")
		runs := stepRuns(t, tr.line())
		if got := tr.finish(); runs() || got != (Result{Started: true, Code: 3}) {
			t.Errorf("%d inner supervisors: the step has outlived the run, or the result is wrong: %+v", depth, got)
		}
	}
}

// The step has a group of its own and its parent is gone, so it is found only after the command has exited.
func TestOrphanedStepOfATerminatedRunIsSignalled(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	const politeStep = `trap "echo term; exit" TERM; echo step $$; while :; do sleep 0.01; done`
	for name, c := range map[string]struct {
		trap, step string
		killAfter  time.Duration
	}{
		"SIGKILL": {trap: `trap "" TERM`, step: endlessStep},
		"SIGTERM": {trap: ":", step: politeStep, killAfter: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			lock := newFakeLock(time.Hour)
			cmd := Command{
				Lease: time.Minute, KillAfter: c.killAfter, Retried: true, Leash: []string{os.Args[0]}, Log: t.Logf,
			}
			tr := startWith(t, lock, cmd, fmt.Sprintf(`%s; (%s &); echo orphaned; exec sleep 600`,
				c.trap, inOwnGroup(c.step)))
			lines := []string{tr.line(), tr.line()}
			slices.Sort(lines)
			runs := stepRuns(t, lines[1])
			close(lock.lost)
			if got := tr.finish(); runs() || got.Remains {
				t.Errorf("the step is still running: %+v", got)
			}
			if c.step == politeStep {
				tr.expect("term")
			}
		})
	}
}

func TestStepsEndBeforeTheRetryAfterCtrlC(t *testing.T) {
	t.Setenv(retriedEnv, "1")
	window, lines, wait := session(t, "terminal", `trap "exit 0" INT; trap "" HUP; sh -c '`+endlessStep+`' & wait`)
	runs := stepRuns(t, await(t, lines, "step"))
	fmt.Fprint(window, "\x03")
	await(t, lines, "code 0, terminal back true")
	if runs() {
		t.Error("the step is still running")
	}
	wait()
}

// The command exits with 0 while the supervisor's own signal has not reached its handler yet.
func TestStopOnStalledThreadIsNoSuccess(t *testing.T) {
	t.Setenv(roleEnv, "supervisor")
	t.Setenv(retriedEnv, "1")
	runtime.LockOSThread() // ptrace accepts requests only from the thread that attached
	defer runtime.UnlockOSThread()
	for i := range 4 {
		supervisor := exec.Command(os.Args[0], `trap "" INT; echo ready; read line; exit 0`)
		in, _ := supervisor.StdinPipe()
		out, _ := supervisor.StdoutPipe()
		if err := supervisor.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { in.Close() })
		await(t, bufio.NewScanner(out), "ready")
		all := threads(supervisor.Process.Pid)
		resume := stallInterrupt(t, supervisor.Process.Pid, all[i%len(all)])
		in.Close()
		time.Sleep(50 * time.Millisecond) // time for a premature result
		resume()
		if err := supervisor.Wait(); supervisor.ProcessState.ExitCode() != stoppedCode {
			t.Errorf("thread %d: the stop was not reported: %v", i, err)
		}
	}
}

// scriptedLock is a Lock whose Remaining is a test's function.
type scriptedLock func() time.Duration

func (l scriptedLock) Remaining() time.Duration { return l() }
func (scriptedLock) Lost() <-chan struct{}      { return nil }

// The supervisor pauses until the watchdog has stopped the command, and then finds its lease renewed. If the pause lasts
// longer, the watchdog has died of its own SIGKILL by then.
func TestStopByTheWatchdogIsNoSuccess(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	for name, tc := range map[string]struct {
		cmd  Command
		want Result
	}{
		"retried": {Command{Retried: true}, Result{Started: true, Stopped: true}},
		"group":   {Command{}, Result{Started: true, Lost: true}},
		"mixed":   {Command{MixedKill: true}, Result{Started: true, Lost: true}},
	} {
		t.Run(name, func(t *testing.T) { stopByTheWatchdog(t, tc.cmd, tc.want, func(int) {}) })
		t.Run(name+" without an answer", func(t *testing.T) { stopByTheWatchdog(t, tc.cmd, tc.want, killWatchdog) })
	}
}

// The watchdog is gone, but no SIGTERM has ever been due.
func TestSuccessWithoutAWatchdog(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	for name, cmd := range map[string]Command{"retried": {Retried: true}, "group": {}, "mixed": {MixedKill: true}} {
		t.Run(name, func(t *testing.T) {
			tr, watchdogPID := startUnderWatchdog(t, newFakeLock(time.Hour), cmd, `trap "exit 0" USR1`)
			killWatchdog(watchdogPID)
			_ = syscall.Kill(-watchdogPID, syscall.SIGUSR1)
			if got, want := tr.finish(), (Result{Started: true}); got != want {
				t.Errorf("%+v, want %+v", got, want)
			}
		})
	}
}

const watchedLease, watchedKillAfter = time.Hour, time.Minute

// startUnderWatchdog starts a script that sets a trap and then idles.
func startUnderWatchdog(t *testing.T, lock Lock, cmd Command, trap string) (tr *trial, watchdogPID int) {
	cmd.Lease = watchedLease
	cmd.KillAfter = watchedKillAfter
	cmd.Leash = []string{os.Args[0]}
	cmd.Log = t.Logf
	tr = startWith(t, lock, cmd, `exec 2>/dev/null; `+trap+`; echo $$; while :; do sleep 0.01; done`)
	pid, err := strconv.Atoi(tr.line())
	if err != nil {
		t.Fatal(err)
	}
	watchdogPID, err = syscall.Getpgid(pid)
	if err != nil {
		t.Fatal(err)
	}
	return tr, watchdogPID
}

// killWatchdog returns when the watchdog has exited, and leaves it for the supervisor to reap.
func killWatchdog(pid int) {
	_ = syscall.Kill(pid, syscall.SIGKILL)
	_ = unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil)
}

func stopByTheWatchdog(t *testing.T, cmd Command, want Result, beforeResume func(watchdogPID int)) {
	lead, _ := Lead(watchedLease, watchedKillAfter)
	var ready atomic.Bool
	resume := make(chan struct{})
	checks := 0
	lock := scriptedLock(func() time.Duration {
		if !ready.Load() {
			return time.Hour
		}
		checks++
		if checks < 10 { // enough to pass the short lease on to the watchdog
			return lead + time.Millisecond
		}
		<-resume
		return time.Hour
	})
	tr, watchdogPID := startUnderWatchdog(t, lock, cmd, `trap "echo term; exit 0" TERM`)
	ready.Store(true)
	tr.expect("term")
	beforeResume(watchdogPID)
	close(resume)
	if got := tr.finish(); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
