//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// idle keeps a shell ready to run its traps.
const idle = `while :; do sleep 0.01; done`

// scriptFile saves a script, and returns a command that runs it. That avoids nested quotes. The command resets the
// signals that a shell's background job ignores.
func scriptFile(t *testing.T, script string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	return "env --default-signal sh " + strconv.Quote(path)
}

// reporter returns a script that survives signals, and prints its name with each one, as in "worker SIGTERM".
func reporter(name string) string {
	return `ulimit -c 0; for s in HUP INT QUIT USR1 USR2 TERM PWR; do trap "echo ` + name + ` SIG$s" $s; done; `
}

// worker returns a command that reports its signals, and ends only with SIGKILL.
func worker(t *testing.T) string {
	return scriptFile(t, reporter("worker")+`echo step $$; `+idle)
}

// pidIn returns the PID at the end of a line. The process is killed when the test ends.
func pidIn(t *testing.T, line string) int {
	t.Helper()
	fields := strings.Fields(line)
	pid, err := strconv.Atoi(fields[len(fields)-1])
	if err != nil {
		t.Fatal(err)
	}
	process, _ := os.FindProcess(pid) // its pidfd cannot reach a process that reuses the PID
	t.Cleanup(func() { _ = process.Kill() })
	return pid
}

// pool is a trial in mixed mode, with a master and one worker.
type pool struct {
	*launch
	worker int
}

// startPool starts a master that reports its signals, and exits with 3 on SIGALRM. setup can replace its traps.
func startPool(t *testing.T, cmd Command, setup, worker string) *pool {
	t.Helper()
	cmd.MixedKill = true
	master := scriptFile(t, reporter("master")+`trap "exit 3" ALRM; `+setup+"\n"+worker+" & "+idle)
	p := &pool{launch: startLaunch(t, cmd, "exec "+master)}
	p.worker = pidIn(t, p.line())
	t.Cleanup(func() {
		_ = syscall.Kill(p.worker, syscall.SIGKILL)
		p.lock.renew(0)
		<-p.done
	})
	return p
}

// expectAtWorker checks which signals the worker has got since the last call. It sends a SIGPWR as the end mark, whose
// trap runs after those of all lower signals.
func (p *pool) expectAtWorker(want ...syscall.Signal) {
	p.t.Helper()
	_ = syscall.Kill(p.worker, syscall.SIGPWR)
	for _, sig := range append(want, syscall.SIGPWR) {
		p.expect("worker " + unix.SignalName(sig))
	}
}

// endMaster makes the master exit, and checks that the run goes on.
func (p *pool) endMaster(sig syscall.Signal) {
	p.t.Helper()
	_ = syscall.Kill(p.pid, sig)
	p.mustWait()
}

// expectResult ends the worker, and checks the result of the run.
func (p *pool) expectResult(want Result) {
	p.t.Helper()
	_ = syscall.Kill(p.worker, syscall.SIGKILL)
	want.Started = true
	if got := p.finish(); got != want {
		p.t.Errorf("%+v, want %+v", got, want)
	}
}

func isRunning(pid int) bool { return syscall.Kill(pid, 0) == nil && !isZombie(pid) }

// The supervisor is a process of its own, because the test's process may be in the foreground of a terminal.
func TestMixedSignalsOnlyTheFirstProcess(t *testing.T) {
	t.Setenv(mixedEnv, "1")
	catchForTest(t, syscall.SIGINT)
	catchForTest(t, syscall.SIGHUP)
	supervisor, lines := startSupervisorOf(t, "echo $$; "+reporter("master")+worker(t)+" & "+idle)
	p := &pool{launch: &launch{trial: &trial{t: t, lines: lines}}}
	p.pid = pidIn(t, p.line())
	p.worker = pidIn(t, p.line())

	for _, sig := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM} {
		_ = supervisor.Process.Signal(sig)
		p.expect("master " + unix.SignalName(sig))
		p.expectAtWorker()
	}
}

func TestMixedPassesOnTheStop(t *testing.T) {
	for name, wrapper := range map[string]string{
		"same group":  "%s",
		"own group":   inOwnGroup("exec %s"),
		"own session": "setsid %s",
		"orphan":      "(" + inOwnGroup("exec %s") + " &)",
	} {
		for end, code := range map[syscall.Signal]int{syscall.SIGALRM: 3, syscall.SIGKILL: 137} {
			t.Run(fmt.Sprint(name, " after code ", code), func(t *testing.T) {
				p := startPool(t, Command{KillAfter: time.Hour}, "", fmt.Sprintf(wrapper, worker(t)))
				p.signals <- syscall.SIGHUP
				p.expect("master SIGHUP")
				p.expectAtWorker()

				p.endMaster(end)
				p.expectAtWorker(syscall.SIGHUP)

				p.signals <- syscall.SIGUSR1 // it was meant for the master
				p.signals <- syscall.SIGTERM
				p.mustWait()
				p.expectAtWorker(syscall.SIGTERM)
				p.expectResult(Result{Code: code})
			})
		}
	}
}

// The shell of "sh -c" dies of the signal, and a launcher exits with a code.
func TestMixedEscalatesAfterTheFirstExit(t *testing.T) {
	const killAfter = 200 * time.Millisecond
	for name, c := range map[string]struct {
		setup   string
		retried bool
		want    Result
	}{
		"shell":    {setup: `trap - TERM`, want: Result{Code: 143}},
		"launcher": {setup: `trap "exit 3" TERM`, want: Result{Code: 3}},
		"once":     {setup: `trap "exit 0" TERM`, retried: true, want: Result{Stopped: true}},
	} {
		t.Run(name, func(t *testing.T) {
			p := startPool(t, Command{KillAfter: killAfter, Retried: c.retried}, c.setup, worker(t))
			signalled := time.Now()
			p.signals <- syscall.SIGTERM
			p.finish()
			if isRunning(p.worker) {
				t.Error("the worker has outlasted the run")
			}
			if waited := p.ended.Sub(signalled); waited < 2*killAfter {
				t.Errorf("the worker was killed after %v", waited)
			}
			p.expectResult(c.want)
		})
	}
}

func TestMixedDrainHasNoTimeLimit(t *testing.T) {
	p := startPool(t, Command{KillAfter: time.Millisecond}, "", worker(t))
	p.signals <- syscall.SIGTERM
	p.expect("master SIGTERM")
	time.Sleep(2 * pollInterval) // time for a premature signal
	p.expectAtWorker()
}

func TestMixedTermination(t *testing.T) {
	for name, c := range map[string]struct {
		atMost time.Duration
		event  func(*pool)
	}{
		"break":        {event: func(p *pool) { close(p.lock.lost) }},
		"outage":       {event: func(p *pool) { p.lock.renew(10 * time.Second) }},
		"maximum hold": {event: func(*pool) {}, atMost: 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			p := startPool(t, Command{KillAfter: time.Hour, AtMost: c.atMost}, "", worker(t))
			c.event(p)
			p.expect("master SIGTERM")
			p.expectAtWorker()

			p.endMaster(syscall.SIGALRM)
			p.expectAtWorker(syscall.SIGTERM)
			p.expectResult(Result{Code: 3, Lost: true, Overran: c.atMost > 0})
		})
	}
}

func TestMixedWithoutAStop(t *testing.T) {
	t.Run("exit", func(t *testing.T) {
		p := startPool(t, Command{KillAfter: time.Hour}, "", worker(t))
		p.signals <- syscall.SIGUSR1
		p.expect("master SIGUSR1")
		_ = syscall.Kill(p.pid, syscall.SIGALRM)
		p.mustEnd(false)
		p.expectAtWorker()
	})
	t.Run("killed master", func(t *testing.T) {
		p := startPool(t, Command{KillAfter: time.Hour}, "", inOwnGroup("exec "+worker(t)))
		p.endMaster(syscall.SIGKILL)
		p.expectAtWorker()
		p.expectResult(Result{Code: 137})
	})
}

func TestMixedLeavesDaemonsAlone(t *testing.T) {
	// The command substitution returns when the daemon has left its parent, and has closed its output.
	p := startPool(t, Command{KillAfter: time.Hour}, `trap "exit 3" TERM`, `echo "$(setsid sh -c 'echo $$; exec sleep 600 >/dev/null' &)"`)
	p.signals <- syscall.SIGTERM
	p.mustEnd(false)
	if !isRunning(p.worker) {
		t.Error("the daemon was terminated")
	}
}

// lateTasks are the ways in which a worker starts a task outside its group. Only the process tree leads to the
// first two, and only the environment to the last.
var lateTasks = map[string]string{
	"empty environment": "env -i timeout 600 sh -c '" + endlessStep + "' &",
	"own session":       "setsid sh -c '" + endlessStep + "' &",
	"orphan":            "(timeout 600 sh -c '" + endlessStep + "' &)",
}

// lateWorker returns a command that starts a task at each SIGTERM.
func lateWorker(t *testing.T, task string) string {
	return scriptFile(t, "task() { "+task+"\n}; trap task TERM; echo $$; "+idle)
}

func TestMixedAwaitsLateTasks(t *testing.T) {
	for name, task := range lateTasks {
		t.Run(name, func(t *testing.T) {
			p := startPool(t, Command{KillAfter: time.Hour}, `trap "exit 3" TERM`, lateWorker(t, task))
			p.signals <- syscall.SIGTERM
			pid := pidIn(t, p.line())
			p.mustWait()
			_ = syscall.Kill(p.worker, syscall.SIGKILL)
			p.mustWait()

			_ = syscall.Kill(pid, syscall.SIGKILL)
			p.mustEnd(false)
		})
	}
}

// The test plays a supervisor that scans for nothing, like one that is stopped or killed. The first process dies of
// the watchdog's SIGTERM, at which the task begins.
func TestMixedWatchdogKillsLateTasks(t *testing.T) {
	for name, task := range lateTasks {
		t.Run(name, func(t *testing.T) {
			wd, master, out := startWatched(t, time.Hour, true, lateWorker(t, task)+" & wait")
			lines := bufio.NewScanner(out)
			pidIn(t, await(t, lines, ""))
			wd.setDeadline(msgHeld, sinceBoot()+time.Hour, master)
			pidIn(t, await(t, lines, "step"))

			awaitExit(t, master.pid)
			wd.setDeadline(msgEnding, sinceBoot(), master)
			expectEOF(t, out)
		})
	}
}

func TestMixedWatchdogWarnsOrphans(t *testing.T) {
	wd, master, out := startWatched(t, time.Hour, true, `echo "$(`+inOwnGroup("echo $$; exec sleep 600 >&2")+` &)"; `+idle)
	pidIn(t, await(t, bufio.NewScanner(out), ""))
	wd.setDeadline(msgHeld, sinceBoot()+time.Hour, master)
	expectEOF(t, out)
}

// The workers start tasks without a pause, so some start between a scan and the SIGKILL.
func TestMixedKillOutrunsBusyWorkers(t *testing.T) {
	busy := `for i in $(seq 200); do setsid sleep 30 & [ $i = 20 ] && echo ready; done; wait`
	wd, master, out := startWatched(t, time.Hour, true, "("+busy+") & ("+busy+") & wait")
	await(t, bufio.NewScanner(out), "ready")
	wd.setDeadline(msgEnding, sinceBoot(), master)
	expectEOF(t, out)
}

// On a host with thousands of processes, reading a file of each would delay the signals beyond the lease.
func TestScanReadsNoFileOfOtherProcesses(t *testing.T) {
	const bystanders = 100
	_, _, out := startWatched(t, time.Hour, false, fmt.Sprintf("for i in $(seq %d); do sleep 600 & done; echo ready; wait", bystanders))
	await(t, bufio.NewScanner(out), "ready")
	_, command, _ := startWatched(t, time.Hour, true, "exec sleep 600")
	command.mixed = true

	// Each file that the scan reads needs several allocations, and each name in /proc only one or two.
	listing := testing.AllocsPerRun(1, func() { processes() })
	scan := testing.AllocsPerRun(1, command.scan)
	if scan > listing/2 {
		t.Errorf("a scan makes %v allocations, and reading all processes %v", scan, listing)
	}
}

// The terminal signals the command's group in the role "terminal", and the supervisor's in "pipeline".
func TestMixedTypedSignalsReachEachProcessOnce(t *testing.T) {
	t.Setenv(mixedEnv, "1")
	t.Setenv(killAfterEnv, "1h")
	catchForTest(t, syscall.SIGINT)
	catchForTest(t, syscall.SIGHUP)
	for _, c := range []struct{ role, key, signal, variant string }{
		{"terminal", "\x03", "SIGINT", ""},
		{"terminal", "\x03", "SIGINT", "after a reload"},
		{"pipeline", "\x03", "SIGINT", ""},
		{"pipeline", "\x03", "SIGINT", "nested"},
		{"pipeline", "\x1c", "SIGQUIT", ""},
	} {
		t.Run(c.role+" "+c.signal+" "+c.variant, func(t *testing.T) {
			job := inOwnGroup("exec " + scriptFile(t, reporter("job")+"echo step $$; "+idle))
			script := `exec 2>/dev/null; ulimit -c 0; trap : INT QUIT; trap "echo reloaded" HUP; trap "exit 0" ALRM
				echo $PPID; echo $$; ` + worker(t) + " & " + job + " & " + idle
			if c.variant == "nested" {
				script = roleEnv + "=supervisor exec " + os.Args[0] + " 'exec " + scriptFile(t, script) + "'"
			}
			window, lines, wait := session(t, c.role, script)
			supervisor := pidIn(t, await(t, lines, ""))
			master := pidIn(t, await(t, lines, ""))
			others := []int{pidIn(t, await(t, lines, "step")), pidIn(t, await(t, lines, "step"))}
			expect := func(want string) {
				t.Helper()
				if got := await(t, lines, ""); !strings.Contains(got, want) {
					t.Fatalf("got %q, want %q", got, want)
				}
			}

			if c.variant == "after a reload" {
				_ = syscall.Kill(supervisor, syscall.SIGHUP)
				expect("reloaded")
			}
			fmt.Fprint(window, c.key)
			expect("worker " + c.signal)
			_ = syscall.Kill(master, syscall.SIGALRM)
			expect("job " + c.signal)
			for _, pid := range others {
				_ = syscall.Kill(pid, syscall.SIGPWR)
				expect("SIGPWR")
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			expect("terminal back true")
			wait()
		})
	}
}
