//go:build integration && unix

package supervise

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestExitCodeIsPassedOn(t *testing.T) {
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -9 $$": 137, "kill -TERM $$": 143} {
		start(t, setup{}, script).expectResult(Result{Code: want})
	}
}

func TestSignalReachesAScriptAndItsStep(t *testing.T) {
	for _, sig := range []syscall.Signal{unix.SIGINT, unix.SIGTERM, unix.SIGHUP, unix.SIGUSR1} {
		step := fmt.Sprintf(`trap "echo inner; exit 3" %d; echo ready; %s`, sig, idle)
		tr := start(t, setup{}, fmt.Sprintf(`trap : %d; %s; exit $?`, sig, inShell(step)))
		tr.expect("ready")
		tr.signal(sig)
		tr.expect("inner")
		tr.expectResult(Result{Code: 3, Stopped: sig != unix.SIGUSR1})
	}
}

func TestCommandIsNotStarted(t *testing.T) {
	type outcome struct {
		setup setup
		want  Result
	}
	each(t, map[string]outcome{
		"interrupt":         {setup{Pending: []syscall.Signal{unix.SIGUSR1, unix.SIGINT}}, Result{Interrupt: unix.SIGINT}},
		"lost lock":         {setup{Lost: true}, Result{Lost: true}},
		"lease over":        {setup{Remaining: -time.Second}, Result{Lost: true}},
		"lease nearly over": {setup{Remaining: 5 * time.Second}, Result{Lost: true}},
	}, func(t *testing.T, c outcome) {
		tr := start(t, c.setup, "echo started")
		if got := tr.result(); got != c.want {
			t.Errorf("%+v, want %+v", got, c.want)
		}
		if tr.lines.Scan() {
			t.Error("the command was started")
		}
	})
}

// The command gets the files that the supervisor has inherited, under their numbers, and no others.
func TestInheritedFiles(t *testing.T) {
	const script = `for fd in 3 4 5 6 7 8 9; do (: >&$fd) 2>/dev/null && echo $fd; done; echo end`
	tr := start(t, setup{}, script, func(cmd *exec.Cmd) {
		out := cmd.Stdout.(*os.File)
		cmd.ExtraFiles = []*os.File{out, nil, out}
	})
	for _, want := range []string{"3", "5", "end"} {
		tr.expect(want)
	}
}

func TestLossEndsAllProcesses(t *testing.T) {
	each(t, map[string]string{
		"step":                inShell(stubborn) + " &",
		"step in a new group": inOwnGroup(stubborn) + " &",
	}, func(t *testing.T, step string) {
		tr := start(t, setup{KillAfter: 2 * time.Second}, `trap "echo term; exit 0" TERM; `+step+" wait")
		pid := tr.pid()
		tr.breakLock()
		tr.expect("term")
		tr.expectResult(Result{Lost: true})
		if isRunning(pid) {
			t.Error("the step is still running")
		}
	})
}

// timeout(1) and interactive shells leave the process group in which they were started.
func TestCommandInAGroupOfItsOwn(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{KillAfter: 2 * time.Second}, inOwnGroup(`trap "echo term" TERM; echo ready; `+idle))
	tr.expect("ready")
	tr.breakLock()
	tr.expect("term")
	tr.expectResult(Result{Lost: true, Code: 137})
}

func TestKilledBeforeTheLeaseEnds(t *testing.T) {
	// A terminal that is stopped with Ctrl-S, or a full pipe, blocks the log.
	each(t, map[string]bool{"log": false, "blocked log": true}, func(t *testing.T, blocked bool) {
		const lease = 10 * time.Second
		tr := start(t, setup{Lease: lease, BlockedLog: blocked}, `trap "echo term" TERM; echo $$; `+idle)
		pid := tr.pid()
		deadline := tr.renew(lease / 2)
		tr.expect("term")
		if left := time.Until(deadline); left < 100*time.Millisecond {
			t.Errorf("SIGTERM came only %v before the end of the lease", left)
		}
		endsWithin(t, pid, deadline, lease)
		tr.expectResult(Result{Lost: true, Code: 137})
	})
}

// endsWithin fails if a process outlives the lease. The client-side deadline is a tenth of the lease before the real
// expiry, which is enough time for a busy machine to deliver the signal.
func endsWithin(t *testing.T, pid int, deadline time.Time, lease time.Duration) {
	t.Helper()
	if late := awaitExit(t, pid).Sub(deadline.Add(lease / 10)); late > 0 {
		t.Errorf("the command ran until %v after the lease expired", late)
	}
}

// The renewal is late but comes before SIGTERM is due, as during an election.
func TestMissedRenewalsAreRiddenOut(t *testing.T) {
	t.Parallel()
	const lease = 30 * time.Second
	tr := start(t, setup{Lease: lease}, "echo ready; read line; exit 5")
	tr.expect("ready")
	deadline := tr.renew(lease / 3)
	time.Sleep(2 * time.Second)
	tr.renew(time.Minute)

	lead, _ := Lead(lease, time.Hour)
	time.Sleep(time.Until(deadline.Add(-lead)) + time.Second) // the watchdog must have learned of the renewal
	tr.proceed()
	tr.expectResult(Result{Code: 5})
}

func TestSuspendedCommandIsEndedToo(t *testing.T) {
	tr := start(t, setup{}, `trap "echo term; exit 0" TERM; echo ready; kill -STOP $$; `+idle)
	tr.expect("ready")
	tr.expectHeld()
	tr.breakLock()
	tr.expect("term")
	tr.expectResult(Result{Lost: true})
}

func TestMaximumHold(t *testing.T) {
	each(t, map[string]string{"command": "exec sleep 600", "leftover": "sleep 600 &"}, func(t *testing.T, script string) {
		tr := start(t, setup{AtMost: time.Second}, script)
		if got := tr.result(); !got.Lost || !got.Overran {
			t.Errorf("%+v", got)
		}
		tr.expectEOF()
	})
}
