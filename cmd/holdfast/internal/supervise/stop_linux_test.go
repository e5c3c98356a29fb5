//go:build integration

package supervise

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A pool is a trial of two reporters, a master and its worker.
type pool struct {
	*trial
	master, worker int
}

var worker = reporter("worker", "")

func startPool(t *testing.T, s setup, worker string) *pool {
	p := &pool{trial: start(t, s, reporter("master", worker))}
	p.master = p.pid()
	p.worker = p.pid()
	return p
}

// expectBoth checks that both processes get a signal, in any order.
func (p *pool) expectBoth(sig syscall.Signal) {
	p.Helper()
	got := map[string]bool{p.line(): true, p.line(): true}
	if !got["master "+unix.SignalName(sig)] || !got["worker "+unix.SignalName(sig)] {
		p.Fatalf("%v: the processes printed %v", sig, got)
	}
}

func TestTargetsOfEachKillMode(t *testing.T) {
	all := []syscall.Signal{unix.SIGUSR1, unix.SIGUSR2, unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM}
	each(t, map[string]KillMode{"auto": KillAuto, "mixed": KillMixed, "group": KillGroup}, func(t *testing.T, mode KillMode) {
		p := startPool(t, setup{KillMode: mode}, worker)
		for _, sig := range all {
			p.signal(sig)
			if mode == KillMixed || (mode == KillAuto && sig == unix.SIGTERM) {
				p.expect("master " + unix.SignalName(sig))
			} else {
				p.expectBoth(sig)
			}
			p.expectSignals("worker", p.worker)
		}
	})
}

// A shell runs its trap only when its step has ended.
func TestStepOfATrappingShellIsStopped(t *testing.T) {
	script := `trap "echo cleanup; exit 1" TERM; ` + inShell("echo ready; exec sleep 600") + "; echo next"
	type user struct {
		wrapper []string
		script  string
	}
	each(t, map[string]user{
		"same user": {[]string{"env"}, script},
		// Docker drops this capability.
		"other user": {[]string{"setpriv", "--bounding-set", "-sys_ptrace"}, "exec setpriv --reuid 65534 " + inShell(script)},
	}, func(t *testing.T, u user) {
		if u.wrapper[0] == "setpriv" && os.Getuid() != 0 {
			t.Skip("this case needs root")
		}
		tr := start(t, setup{}, u.script, within(u.wrapper...))
		tr.expect("ready")
		tr.signal(unix.SIGTERM)
		tr.expect("cleanup")
	})
}

func TestSlowStopNamesTheSparedProcesses(t *testing.T) {
	t.Parallel()
	p := startPool(t, setup{KillAfter: 100 * time.Millisecond}, worker)
	p.signal(unix.SIGTERM)
	p.expectLog(fmt.Sprintf("[%d]; if the stop never reaches them, use --kill-mode group", p.worker))
	if log := p.read("log"); strings.Contains(log, fmt.Sprintf("[%d]", p.master)) {
		t.Errorf("the master is named: %s", log)
	}
}

func TestSparedWorkerGetsTheStopAsAnOrphan(t *testing.T) {
	onEachKernel(t, map[string]string{
		"same group":  worker,
		"own group":   inOwnGroup(worker),
		"own session": "exec setsid " + inShell(worker),
	}, func(t *testing.T, s setup, worker string) {
		s.KillAfter = time.Millisecond // it does not apply to a process that handles SIGTERM
		p := startPool(t, s, worker)
		p.signal(unix.SIGTERM)
		p.expect("master SIGTERM")
		p.expectSignals("worker", p.worker)

		kill(t, p.master, unix.SIGALRM)
		p.expectSignals("worker", p.worker, unix.SIGTERM)
		p.expectHeld()
		kill(t, p.worker, unix.SIGKILL)
		p.expectResult(Result{Code: 3, Stopped: true})
	})
}

func TestSecondStopDoesNotFreeTheKey(t *testing.T) {
	t.Parallel()
	p := startPool(t, setup{}, worker)
	p.signal(unix.SIGTERM)
	p.expect("master SIGTERM")
	kill(t, p.master, unix.SIGALRM)
	p.expect("worker SIGTERM")

	time.Sleep(sameStopWindow)
	p.signal(unix.SIGTERM)
	p.expectSignals("worker", p.worker, unix.SIGTERM)
	p.expectHeld()
}

func TestOrphanThatIgnoresAStopIsKilled(t *testing.T) {
	t.Parallel()
	const killAfter = 500 * time.Millisecond
	tr := start(t, setup{KillAfter: killAfter}, inShell(stubborn)+"; echo never")
	step := tr.pid()
	stopped := time.Now()
	tr.signal(unix.SIGTERM)
	tr.expectResult(Result{Code: 143, Stopped: true})
	if waited := tr.ended.Sub(stopped); isRunning(step) || waited < killAfter/2 {
		t.Errorf("the run ended after %v; the step is running: %v", waited, isRunning(step))
	}
}

func TestStopOfALeftoverIsNoSuccess(t *testing.T) {
	// The background processes of a script ignore SIGINT.
	each(t, map[string]syscall.Signal{"SIGTERM": unix.SIGTERM, "SIGINT": unix.SIGINT}, func(t *testing.T, sig syscall.Signal) {
		tr := start(t, setup{}, "sleep 600 &")
		tr.expectLog("the key stays held")
		tr.signal(sig)
		tr.expectResult(Result{Code: 128 + int(sig), Stopped: true, Interrupted: sig == unix.SIGINT})
	})
}

func TestSparedWorkerGetsSIGTERMHalfwayToTheKill(t *testing.T) {
	const killAfter = 4 * time.Second
	each(t, map[string]time.Duration{"lost lock": 0, "maximum hold": 3 * time.Second}, func(t *testing.T, atMost time.Duration) {
		began := time.Now()
		p := startPool(t, setup{KillAfter: killAfter, AtMost: atMost}, worker)
		if atMost == 0 {
			p.breakLock()
		}
		p.expect("master SIGTERM")
		p.expect("worker SIGTERM")
		if waited := time.Since(began) - atMost; waited < killAfter/2 {
			t.Errorf("the worker got SIGTERM after %v", waited)
		}
		p.expectResult(Result{Code: 137, Lost: true, Overran: atMost > 0})
		if p.lines.Scan() {
			t.Errorf("a second signal: %s", p.lines.Text())
		}
	})
}

// The manual reloads a server with "pkill -HUP -P PID".
func TestSignalToTheWatchdogIsNoStop(t *testing.T) {
	each(t, map[string]syscall.Signal{"HUP": unix.SIGHUP, "USR2": unix.SIGUSR2, "TTIN": unix.SIGTTIN, "WINCH": unix.SIGWINCH}, func(t *testing.T, sig syscall.Signal) {
		server := fmt.Sprintf(`trap "echo reloaded; exit 0" %d; %s`, sig, idle)
		tr := start(t, setup{}, "echo $PPID; "+worker+" & "+server)
		watchdog := tr.pid()
		step := tr.pid()
		tr.expectHeld()
		_ = unix.Kill(watchdog, sig)
		tr.expect("reloaded")
		tr.expectSignals("worker", step)
		kill(t, step, unix.SIGKILL)
		tr.expectResult(Result{})
	})
}

func TestTaskThatBeginsAfterAStopKeepsTheKey(t *testing.T) {
	each(t, leftovers, func(t *testing.T, task string) {
		tr := start(t, setup{}, "task() { "+task+" }; trap 'task; exit 3' TERM; echo ready; "+idle)
		tr.expect("ready")
		tr.signal(unix.SIGTERM)
		step := tr.pid()
		tr.expectLog("the key stays held")
		tr.expectHeld()
		kill(t, step, unix.SIGKILL)
		tr.expectResult(Result{Code: 3, Stopped: true})
	})
}

// The workers start tasks without a pause, so some start between a listing and its SIGKILL. Each task replaces the
// previous one. A job that grew would cost the more CPU time, the longer a busy machine delays the watchdog.
func TestKillOutrunsBusyWorkers(t *testing.T) {
	const busy = `(sleep 600 & echo ready; while :; do old=$!; setsid sleep 600 & kill -9 $old; wait $old; done 2>/dev/null)`
	onEachKernel(t, map[string]string{"busy": fmt.Sprintf(`trap "" TERM; %s & %[1]s & wait`, busy)}, func(t *testing.T, s setup, script string) {
		s.KillAfter = time.Millisecond
		tr := start(t, s, script)
		tr.expect("ready")
		tr.breakLock()
		tr.expectResult(Result{Code: 137, Lost: true})
		tr.expectEOF()
	})
}

func TestStopPassesThroughAnInnerLockOnce(t *testing.T) {
	t.Parallel()
	inner := play("supervisor", newDirectory(t, setup{}), reporter("master", worker))
	p := &pool{trial: start(t, setup{KillMode: KillGroup}, "exec "+inner)}
	p.master = p.pid()
	p.worker = p.pid()
	p.signal(unix.SIGTERM)
	p.expectSignals("master", p.master, unix.SIGTERM)
	p.expectSignals("worker", p.worker)
}

// su and runuser pass SIGTERM only to the script, whose trap waits for the step, and kill the script after 2 s.
// They return the script's exit code only if they have had no signal, and so have not sent it a second one.
func TestStepOfATrappingShellBehindSuIsStopped(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can use su without a password")
	}
	script := quote(`trap "echo trap; exit 1" TERM; ` + inShell(`echo step $$; exec sleep 600`))
	each(t, map[string]string{"su": "su", "runuser": "/sbin/runuser"}, func(t *testing.T, program string) {
		tr := start(t, setup{}, "exec "+program+" -s /bin/sh nobody -c "+script)
		tr.pid()
		tr.signal(unix.SIGTERM)
		tr.expect("trap")
		tr.expectResult(Result{Code: 1, Stopped: true})
	})
}

// Without CAP_KILL, root may not signal another user's process, just as that user may not signal a step behind sudo.
func TestStepOfAnotherUserKeepsTheKey(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can start another user's process")
	}
	each(t, map[string]bool{"step ends": false, "lost lock": true}, func(t *testing.T, losesLock bool) {
		script := "setpriv --reuid 65534 " + inShell(stubborn) + " & read line; exit 3"
		tr := start(t, setup{KillAfter: time.Millisecond}, script, within("setpriv", "--bounding-set", "-kill"))
		step := tr.pid()
		tr.proceed()
		tr.expectLog("another user: ", fmt.Sprintf("[%d]", step))
		tr.expectHeld()

		if losesLock {
			tr.breakLock()
		} else {
			kill(t, step, unix.SIGKILL)
		}
		tr.expectResult(Result{Code: 3, Lost: losesLock, Remains: losesLock})
	})
}
