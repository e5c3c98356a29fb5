//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// launcher returns a script that starts a child, and exits with 3 on a signal without waiting for it, as yarn 1 does.
// SIGWINCH stands for an exit of its own accord. It survives SIGHUP.
func launcher(child string) string {
	return `trap "exit 3" TERM INT WINCH; trap "echo reloaded" HUP; ` + child + ` & while :; do sleep 0.01; done`
}

// slowChild is a child whose shutdown lasts until the test kills it.
const slowChild = `nohup sh -c '` + endlessStep + `'`

// polledLock counts the supervisor's lease checks, by which a test sees that the supervisor is still waiting.
type polledLock struct {
	*fakeLock
	polls  atomic.Int64
	onPoll atomic.Pointer[func()] // runs on the supervisor's goroutine
}

func (l *polledLock) Remaining() time.Duration {
	l.polls.Add(1)
	if onPoll := l.onPoll.Load(); onPoll != nil {
		(*onPoll)()
	}
	return l.fakeLock.Remaining()
}

// launch is a trial of a launcher.
type launch struct {
	*trial
	lock      *polledLock
	pid       int
	logged    chan string
	killChild func() (wasRunning bool)
}

func startLauncher(t *testing.T, cmd Command, child string) *launch {
	t.Helper()
	l := startLaunch(t, cmd, launcher(child))
	l.killChild = stepRuns(t, l.line())
	t.Cleanup(func() { l.killChild() })
	return l
}

// startLaunch starts a script under a watchdog.
func startLaunch(t *testing.T, cmd Command, script string) *launch {
	t.Helper()
	t.Setenv(roleEnv, "watchdog")
	l := &launch{lock: &polledLock{fakeLock: newFakeLock(time.Hour)}, logged: make(chan string, 8)}
	cmd.Lease = time.Minute
	cmd.Leash = []string{os.Args[0]}
	cmd.Log = func(format string, args ...any) { l.logged <- fmt.Sprintf(format, args...) }

	l.trial = startWith(t, l.lock, cmd, "echo $$; "+script)
	l.pid, _ = strconv.Atoi(l.line())
	return l
}

// awaitExit waits until a process has exited and has been reaped.
func awaitExit(t *testing.T, pid int) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); syscall.Kill(pid, 0) == nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("process %d is still running", pid)
		}
	}
}

// mustWait checks that the run goes on after the launcher's exit.
func (l *launch) mustWait() {
	l.t.Helper()
	awaitExit(l.t, l.pid)
	for enough := l.lock.polls.Load() + 10; l.lock.polls.Load() < enough; {
		select {
		case <-l.done:
			l.t.Fatalf("the run has ended before the launcher's child: %+v", l.result)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// stopAgain sends a signal that is too late to be a part of the first stop.
func (l *launch) stopAgain() {
	l.t.Helper()
	time.Sleep(sameStopWindow)
	l.mustWait()
	l.signals <- syscall.SIGTERM
}

// mustEnd checks the result of the run, and returns its warning, if any.
func (l *launch) mustEnd(lost bool) (warning string) {
	l.t.Helper()
	select {
	case <-l.done:
	case <-time.After(30 * time.Second):
		l.t.Fatal("the supervisor is still waiting")
	}
	if got, want := l.finish(), (Result{Started: true, Code: 3, Lost: lost}); got != want {
		l.t.Errorf("%+v, want %+v", got, want)
	}
	close(l.logged)
	return <-l.logged
}

func TestLockOutlastsAStoppedLauncher(t *testing.T) {
	for name, child := range map[string]string{
		"same group":  slowChild,
		"own group":   inOwnGroup(endlessStep),
		"own session": "setsid " + slowChild,
	} {
		t.Run(name, func(t *testing.T) {
			l := startLauncher(t, Command{KillAfter: time.Hour}, child)
			l.signals <- syscall.SIGTERM
			l.mustWait()
			l.signals <- syscall.SIGUSR1 // it would end the child if it were forwarded
			l.mustWait()

			l.killChild()
			if warning := l.mustEnd(false); warning != "" {
				t.Error(warning)
			}
		})
	}
}

// The second signal of timeout(1) arrives when the wait for the launcher's child has begun.
func TestRepeatedSignalDoesNotEndTheWait(t *testing.T) {
	l := startLauncher(t, Command{KillAfter: time.Hour}, slowChild)
	watchdog, err := syscall.Getpgid(l.pid)
	if err != nil {
		t.Fatal(err)
	}

	// The watchdog is gone before the wait begins. The wait's first lease check sends the signal, which is therefore
	// early enough on any machine.
	var repeated atomic.Bool
	l.lock.onPoll.Store(new(func() {
		waiting := syscall.Kill(watchdog, 0) != nil
		if waiting && !repeated.Swap(true) {
			l.signals <- syscall.SIGTERM
		}
	}))
	l.signals <- syscall.SIGTERM
	awaitExit(t, watchdog)
	l.mustWait()
	if !repeated.Load() {
		t.Fatal("the second signal was not sent")
	}

	l.killChild()
	if warning := l.mustEnd(false); warning != "" {
		t.Error(warning)
	}
}

func TestWaitForAShutdownEnds(t *testing.T) {
	for name, c := range map[string]struct {
		cmd   Command
		event func(*launch)
		lost  bool
	}{
		"time limit":     {cmd: Command{KillAfter: time.Second}},
		"maximum hold":   {cmd: Command{KillAfter: time.Hour, AtMost: 5 * time.Second}},
		"another signal": {cmd: Command{KillAfter: time.Hour}, event: (*launch).stopAgain},
		"break":          {cmd: Command{KillAfter: time.Hour}, event: func(l *launch) { close(l.lock.lost) }, lost: true},
		"end of lease":   {cmd: Command{KillAfter: time.Hour}, event: func(l *launch) { l.lock.renew(0) }, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			// In a group of its own, the child misses the launcher's SIGTERM. Any later one would end it.
			l := startLauncher(t, c.cmd, inOwnGroup("echo step $$; exec sleep 600"))
			l.signals <- syscall.SIGTERM
			if c.event != nil {
				l.mustWait()
				c.event(l)
			}

			if warning := l.mustEnd(c.lost); !strings.Contains(warning, "without the lock (") {
				t.Errorf("the warning does not name the child: %q", warning)
			}
			if !l.killChild() {
				t.Error("the child was terminated")
			}
		})
	}
}

func TestOtherLeftoversDelayNoRelease(t *testing.T) {
	t.Run("normal exit", func(t *testing.T) {
		l := startLauncher(t, Command{KillAfter: time.Hour}, slowChild)
		l.signals <- syscall.SIGWINCH
		if warning := l.mustEnd(false); warning != "" || !l.killChild() {
			t.Errorf("the child was terminated, or there is a warning: %q", warning)
		}
	})
	t.Run("daemon", func(t *testing.T) {
		// The command substitution returns when the daemon has left its parent, and has closed its output.
		l := startLauncher(t, Command{KillAfter: time.Hour}, `echo "$(setsid sh -c '`+endlessStep+` >/dev/null' &)"`)
		l.signals <- syscall.SIGTERM
		if warning := l.mustEnd(false); warning != "" || !l.killChild() {
			t.Errorf("the daemon was terminated, or there is a warning: %q", warning)
		}
	})
}

func TestWaitForAShutdownCountsFromTheLastSignal(t *testing.T) {
	const killAfter = 6 * time.Second
	catchForTest(t, syscall.SIGHUP)
	exits := startLauncher(t, Command{KillAfter: killAfter}, slowChild)
	stopped := startLauncher(t, Command{KillAfter: killAfter}, slowChild)
	for _, l := range []*launch{exits, stopped} {
		l.signals <- syscall.SIGHUP
		l.expect("reloaded")
	}
	time.Sleep(killAfter / 2)

	exits.signals <- syscall.SIGWINCH
	awaitExit(t, exits.pid)
	before := exits.lock.polls.Load()
	exits.mustEnd(false)
	if polls := exits.lock.polls.Load() - before; polls >= 10 {
		t.Errorf("a signal that the command has survived delayed the release by %d lease checks", polls)
	}

	signalled := time.Now()
	stopped.signals <- syscall.SIGTERM
	stopped.mustEnd(false)
	if waited := stopped.ended.Sub(signalled); waited < killAfter/2 {
		t.Errorf("the run ended %v after the last signal", waited)
	}
}

// catchForTest keeps commands from inheriting an ignored signal, as they would if the test ran under nohup.
func catchForTest(t *testing.T, sig os.Signal) {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, sig)
	t.Cleanup(func() { signal.Stop(caught) })
}

// cleaningChild returns a script that creates a file some time after SIGTERM or SIGINT, and the path of that file.
func cleaningChild(t *testing.T) (script, cleaned string) {
	t.Setenv(killAfterEnv, "1h")
	cleaned = filepath.Join(t.TempDir(), "cleaned")
	// A shell's background job starts with SIGINT ignored.
	return `env --default-signal=INT sh -c 'trap "sleep 0.5; touch ` + cleaned + `; exit" TERM INT
		echo ready; while :; do sleep 0.01; done'`, cleaned
}

func TestLockOutlastsALauncherAfterCtrlC(t *testing.T) {
	catchForTest(t, syscall.SIGINT)
	child, cleaned := cleaningChild(t)
	window, lines, wait := session(t, "terminal", launcher(child))
	await(t, lines, "ready")
	fmt.Fprint(window, "\x03")
	await(t, lines, "code 3, terminal back true")
	if !exists(cleaned) {
		t.Error("the run has ended before the launcher's child")
	}
	wait()
}

func TestCtrlCAfterASurvivedSignalBeginsTheWait(t *testing.T) {
	const killAfter = 2 * time.Second
	t.Setenv(killAfterEnv, killAfter.String())
	catchForTest(t, syscall.SIGINT)
	catchForTest(t, syscall.SIGHUP)
	child := `sh -c 'trap "" HUP; ` + endlessStep + `'`
	window, lines, wait := session(t, "terminal", "echo $PPID; "+launcher(child))
	supervisor, err := strconv.Atoi(await(t, lines, ""))
	if err != nil {
		t.Fatal(err)
	}
	killChild := stepRuns(t, await(t, lines, "step"))
	defer killChild()

	_ = syscall.Kill(supervisor, syscall.SIGHUP)
	await(t, lines, "reloaded")
	time.Sleep(killAfter / 2)

	typed := time.Now()
	fmt.Fprint(window, "\x03")
	await(t, lines, "code 3, terminal back true")
	if waited := time.Since(typed); waited < killAfter/2 {
		t.Errorf("the run ended %v after Ctrl-C", waited)
	}
	wait()
}

// The exit of PID 1 kills the child. The child also becomes a zombie of the supervisor, which must not wait for that.
func TestLockOutlastsALauncherInAContainer(t *testing.T) {
	inEachKillMode(t, launcherInAContainer)
}

func launcherInAContainer(t *testing.T) {
	child, cleaned := cleaningChild(t)
	cmd := exec.Command("unshare", "-pf", "--mount-proc", os.Args[0], launcher(child+" 2>/dev/null | { read line; kill 1; }"))
	cmd.Env = append(os.Environ(), roleEnv+"=supervisor")
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "unshare") {
		t.Skipf("no containers here: %s", out)
	}
	if err != nil || !exists(cleaned) {
		t.Errorf("the run has failed, or has ended before the launcher's child: %v: %s", err, out)
	}
}

// inEachKillMode runs a test of supervisor processes with and without Command.MixedKill.
func inEachKillMode(t *testing.T, test func(*testing.T)) {
	t.Run("group", test)
	t.Setenv(mixedEnv, "1")
	t.Run("mixed", test)
}

// startSupervisorOf runs a script under a supervisor process, and returns the script's output.
func startSupervisorOf(t *testing.T, script string) (*exec.Cmd, *bufio.Scanner) {
	t.Helper()
	supervisor := exec.Command(os.Args[0], script)
	supervisor.Env = append(os.Environ(), roleEnv+"=supervisor", killAfterEnv+"=1h")
	supervisor.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // away from the terminal of "go test"
	out, _ := supervisor.StdoutPipe()
	if err := supervisor.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = supervisor.Process.Kill()
		_ = supervisor.Wait()
	})
	return supervisor, bufio.NewScanner(out)
}

// The launcher gets the signal directly, and exits while the supervisor's own signal has not reached its handler yet.
func TestLauncherExitsBeforeTheSupervisorSeesTheSignal(t *testing.T) {
	runtime.LockOSThread() // ptrace accepts requests only from the thread that attached
	defer runtime.UnlockOSThread()
	child, cleaned := cleaningChild(t)
	supervisor, lines := startSupervisorOf(t, "echo $$; "+launcher(child))
	pid, _ := strconv.Atoi(await(t, lines, ""))
	await(t, lines, "ready")
	group, err := syscall.Getpgid(pid)
	if err != nil {
		t.Fatal(err)
	}

	resume := stallInterrupt(t, supervisor.Process.Pid, supervisor.Process.Pid)
	_ = syscall.Kill(-group, syscall.SIGTERM)
	time.Sleep(100 * time.Millisecond) // time for a premature result
	resume()
	if err := supervisor.Wait(); err != nil || !exists(cleaned) {
		t.Errorf("the run has failed, or has ended before the launcher's child: %v", err)
	}
}

func TestServiceFromATrapSurvivesAKilledSupervisor(t *testing.T) {
	supervisor, lines := startSupervisorOf(t,
		`trap 'nohup sleep 600 & echo step $!; exit 3' TERM; echo $$; while :; do sleep 0.01; done`)
	pid, _ := strconv.Atoi(await(t, lines, ""))
	watchdog, err := syscall.Getpgid(pid)
	if err != nil {
		t.Fatal(err)
	}

	_ = supervisor.Process.Signal(syscall.SIGTERM)
	killService := stepRuns(t, await(t, lines, "step"))
	defer killService()
	awaitExit(t, watchdog)
	_ = supervisor.Process.Kill()
	if err := supervisor.Wait(); err == nil {
		t.Error("the supervisor has not waited for the service")
	}
	if !killService() {
		t.Error("the service was terminated")
	}
}
