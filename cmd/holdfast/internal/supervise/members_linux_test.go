//go:build integration

package supervise

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// onEachKernel is like each, for kernels with and without /proc/PID/task/TID/children.
func onEachKernel(t *testing.T, scripts map[string]string, test func(*testing.T, setup, string)) {
	type variant struct {
		setup  setup
		script string
	}
	variants := make(map[string]variant)
	for name, script := range scripts {
		variants[name] = variant{setup{}, script}
		variants[name+" without the children file"] = variant{setup{NoChildrenFile: true}, script}
	}
	each(t, variants, func(t *testing.T, v variant) { test(t, v.setup, v.script) })
}

// leftovers start a stubborn step that is still a part of the job when the script has exited.
var leftovers = map[string]string{
	"background":        inShell(stubborn) + " &",
	"own group":         inOwnGroup(stubborn) + " &",
	"empty environment": "env -i timeout 600 " + inShell(stubborn) + " &",
	"orphan":            "(" + inOwnGroup(stubborn) + " &);",
}

func TestLeftoverKeepsTheKey(t *testing.T) {
	onEachKernel(t, leftovers, func(t *testing.T, s setup, script string) {
		s.KillAfter = time.Millisecond // it does not apply after a success
		tr := start(t, s, script)
		step := tr.pid()
		tr.expectLog("the key stays held for its other processes: ", "setsid -f")
		tr.expectHeld()
		if !isRunning(step) {
			t.Error("the step was terminated")
		}
		kill(t, step, unix.SIGKILL)
		tr.expectResult(Result{})
	})
}

// Each process starts the next and exits, so a listing can miss all of them.
func TestRelayOfOrphansKeepsTheKey(t *testing.T) {
	const relay = `relay() { if [ $1 = 0 ]; then sleep 0.3; : >"$DONE"; else relay $(($1 - 1)) & fi; }; relay 500`
	onEachKernel(t, map[string]string{"relay": relay}, func(t *testing.T, s setup, script string) {
		done := t.TempDir() + "/done"
		start(t, s, "DONE="+quote(done)+"; "+script).expectResult(Result{})
		if !exists(done) {
			t.Error("the run has ended before its last process")
		}
	})
}

func TestLeftoversOfAFailureAreKilled(t *testing.T) {
	onEachKernel(t, leftovers, func(t *testing.T, s setup, script string) {
		s.KillAfter = 300 * time.Millisecond
		tr := start(t, s, script+" read line; exit 3")
		step := tr.pid()
		failed := time.Now()
		tr.proceed()
		tr.expectResult(Result{Code: 3})
		if waited := tr.ended.Sub(failed); isRunning(step) || waited < s.KillAfter { // TestDeadlines has the exact times
			t.Errorf("the run ended after %v; the step is running: %v", waited, isRunning(step))
		}
	})
}

func TestLeftoverOfAFailureGetsSIGTERMHalfway(t *testing.T) {
	t.Parallel()
	const killAfter = 2 * time.Second
	tr := start(t, setup{KillAfter: killAfter}, reporter("step", "")+" & read line; exit 3")
	step := tr.pid()
	failed := time.Now()
	tr.proceed()
	tr.expect("step SIGTERM")
	if waited := time.Since(failed); waited < killAfter/2 {
		t.Errorf("SIGTERM came after %v", waited)
	}
	tr.expectLog(fmt.Sprintf("[%d]", step))
}

func TestDaemonIsNamedAndLeftAlone(t *testing.T) {
	const service = `echo $$; exec sleep 600`
	daemons := map[string]string{
		"setsid -f":              "setsid -f " + inShell(service) + ";",
		"nohup":                  "nohup " + inShell(service) + " &",
		"late":                   inShell("sleep 0.3; exec setsid "+inShell(service)) + " &",
		"logger":                 "setsid sleep 600 | " + inShell(`echo $$; exec cat`) + " &",
		"logger on a named pipe": "mkfifo log.pipe; setsid sleep 600 >log.pipe & " + inShell(`echo $$; exec cat`) + " <log.pipe &",
		"helper on a socket":     play("mounter", "", "") + ";",
	}
	onEachKernel(t, daemons, func(t *testing.T, s setup, script string) {
		tr := start(t, s, script+" read line; exit 3")
		daemon := tr.pid()
		tr.proceed()
		tr.expectResult(Result{Code: 3})
		tr.expectLog("these daemons go on without the lock: ", fmt.Sprintf("[%d]", daemon))
		if !isRunning(daemon) {
			t.Error("the daemon was terminated")
		}
	})
}

// The role "mounter" starts a helper and a daemon at the two ends of a socket pair, as sshfs does.
func init() {
	roles["mounter"] = func(_, _ string) {
		ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must(err)
		daemon := exec.Command("setsid", "sleep", "600")
		daemon.Stdout = os.NewFile(uintptr(ends[0]), "")
		must(daemon.Start())
		helper := exec.Command("cat")
		helper.Stdin = os.NewFile(uintptr(ends[1]), "")
		must(helper.Start())
		fmt.Println(helper.Process.Pid)
	}
}

func TestInheritedNohupMakesNoDaemon(t *testing.T) {
	step := inShell(stubborn) + " & read line"
	type job struct{ wrapper, script string }
	each(t, map[string]job{
		"nohup holdfast": {"nohup", step},
		"nohup command":  {"env", "exec nohup " + inShell(step)},
		"trap":           {"env", `trap "" HUP; ` + step},
	}, func(t *testing.T, j job) {
		tr := start(t, setup{}, j.script, within(j.wrapper))
		pid := tr.pid()
		tr.proceed()
		tr.expectLog(fmt.Sprintf("the key stays held for its other processes: sleep[%d]", pid))
	})
}

// setsid(1) forks if it leads a process group.
func TestCommandInANewSessionIsNoDaemon(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{}, "exec setsid "+inShell(inShell(stubborn)+" & read line; exit 0"))
	step := tr.pid()
	tr.proceed()
	tr.expectLog(fmt.Sprintf("the key stays held for its other processes: sleep[%d]", step))
}

func TestKilledCommandLeavesNoDaemon(t *testing.T) {
	t.Parallel()
	tr := start(t, setup{KillAfter: 100 * time.Millisecond}, "echo $$; setsid "+inShell(stubborn)+" & wait")
	shell := tr.pid()
	step := tr.pid()
	kill(t, shell, unix.SIGKILL)
	tr.expectResult(Result{Code: 137})
	if isRunning(step) {
		t.Error("the step is still running")
	}
}

// The fork has detached itself, and has stayed with its parent.
func TestWorkerOfAFailedMasterIsNoDaemon(t *testing.T) {
	each(t, map[string]int{"failure": 3, "success": 0}, func(t *testing.T, code int) {
		script := fmt.Sprintf(`(trap "" HUP; sh -c 'echo $PPID'; %s) & sleep 1; exit %d`, idle, code)
		tr := start(t, setup{KillAfter: 100 * time.Millisecond}, script)
		fork := tr.pid()
		tr.expectResult(Result{Code: code})
		if isRunning(fork) != (code == 0) {
			t.Errorf("the fork is running: %v", isRunning(fork))
		}
	})
}

// The fork is in its parent's new session. A server has also redirected its output, as "mongod --fork" does.
func TestSlowServerOutlastsAFailure(t *testing.T) {
	each(t, map[string]bool{"server": true, "worker": false}, func(t *testing.T, isServer bool) {
		redirection := ""
		if isServer {
			redirection = "exec >/dev/null 2>&1; "
		}
		parent := `(sh -c 'echo $PPID'; ` + redirection + idle + `) & read line`
		tr := start(t, setup{KillAfter: 100 * time.Millisecond}, "setsid "+inShell(parent)+"; exit 1")
		fork := tr.pid()
		time.Sleep(workerAge + reactionTime)
		tr.proceed()
		tr.expectResult(Result{Code: 1})
		if isRunning(fork) != isServer {
			t.Errorf("the fork is running: %v", isRunning(fork))
		}
	})
}

// A server under "setsid -f" may stay with its fork until that is ready.
func TestLateForkOfADaemonIsADaemon(t *testing.T) {
	server := inShell(`(sh -c 'echo $PPID'; ` + idle + `) & sleep 1; echo $$`)
	onEachKernel(t, map[string]string{
		"child":      "exec " + server,
		"grandchild": server + "; sleep 1",
	}, func(t *testing.T, s setup, daemon string) {
		s.KillAfter = time.Millisecond
		tr := start(t, s, "setsid -f "+inShell(daemon)+"; read line; exit 3")
		fork := tr.pid()
		awaitExit(t, tr.pid())
		tr.proceed()
		tr.expectResult(Result{Code: 3})
		if !isRunning(fork) {
			t.Error("the fork was terminated")
		}
	})
}

func TestDaemonOfAnInnerLockOutlastsAFailure(t *testing.T) {
	t.Parallel()
	// The daemon is a fork, and is older than a worker when the inner lock ends.
	const daemon = `(trap "" HUP; (sh -c 'echo $PPID'; ` + idle + `) &); sleep 1`
	inner := play("supervisor", newDirectory(t, setup{}), daemon)
	tr := start(t, setup{KillAfter: 100 * time.Millisecond}, inner+"; exit 3")
	pid := tr.pid()
	tr.expectResult(Result{Code: 3})
	if !isRunning(pid) {
		t.Error("the daemon was terminated")
	}
}

// The inner job also has a daemon, which its watchdog would shelter.
func TestInnerLockLeavesItsMembersToTheOuterLock(t *testing.T) {
	t.Parallel()
	inner := play("supervisor", newDirectory(t, setup{LeaveRunning: true}), "setsid -f sleep 600; "+inShell(stubborn)+" & read line")
	tr := start(t, setup{}, inner)
	step := tr.pid()
	tr.expectHeld()
	tr.proceed()
	tr.expectLog("the key stays held for its other processes: ", fmt.Sprintf("sleep[%d]", step))
	kill(t, step, unix.SIGKILL)
	tr.expectResult(Result{})
}

// asInit makes the supervisor the PID 1 of a container. Its exit kills all other processes there.
func asInit(t *testing.T) func(*exec.Cmd) {
	unshare := []string{"unshare", "--pid", "--fork", "--mount-proc"}
	if out, err := exec.Command(unshare[0], append(unshare[1:], "true")...).CombinedOutput(); err != nil {
		t.Skipf("no containers here: %s", out)
	}
	return within(unshare...)
}

// /proc hides another user's process from a supervisor without CAP_SYS_PTRACE, unless it is in the mount's group.
func TestHiddenDaemonFreesTheKey(t *testing.T) {
	t.Parallel()
	if !newHost(0).hasChildrenFile() {
		t.Skip("only the children file lists a hidden process")
	}
	const hide = `mount -t proc -o hidepid=2,gid=1 proc /proc && exec setpriv --bounding-set -sys_ptrace "$@"`
	script := "setpriv --reuid 65534 setsid -f " + inShell("echo ready; exec sleep 600") + "; read line"
	tr := start(t, setup{}, script, within("sh", "-c", hide, "sh"), asInit(t))
	tr.expect("ready")
	tr.proceed()
	tr.expectResult(Result{})
	tr.expectLog("these daemons go on without the lock: [") // it has no name
}

// Without CAP_SYS_PTRACE, the supervisor cannot list the files of another user's daemon.
func TestReaderBesideADaemonOfAnotherUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can start another user's process")
	}
	const daemon = "setpriv --reuid 65534 setsid -f sleep 600"
	reader := inShell(`echo $$; exec cat`)
	type job struct {
		script   string
		isHelper bool
	}
	each(t, map[string]job{
		"daemon's logger":     {daemon + " | " + reader + " &", true},
		"pipeline of loggers": {daemon + " | (" + reader + " | cat) &", true},
		"holdfast's input":    {daemon + "; exec 3<&0; " + reader + " <&3 &", false},
		"named pipe":          {daemon + "; mkfifo pipe; " + reader + " <>pipe &", false},
		"work that is busy":   {daemon + " | " + inShell(`echo $$; exec sleep 600`) + " &", false},
	}, func(t *testing.T, j job) {
		tr := start(t, setup{}, j.script, within("setpriv", "--bounding-set", "-sys_ptrace"))
		pid := tr.pid()
		if !j.isHelper {
			tr.expectLog("the key stays held for its other processes: ", fmt.Sprintf("[%d]", pid))
			return
		}
		tr.expectResult(Result{})
		if err := unix.Kill(pid, 0); err != nil {
			t.Errorf("the logger is gone: %v", err)
		}
	})
}

func TestOrphansAreReapedInAContainer(t *testing.T) {
	t.Parallel()
	const script = `for i in 1 2 3 4 5; do sh -c 'true &'; done; sleep 0.2
		while grep -qs '^State:.Z' /proc/[0-9]*/status; do sleep 0.1; done`
	start(t, setup{}, script, asInit(t)).expectResult(Result{})
}

func TestStopInAContainerWaitsForTheLaunchersChild(t *testing.T) {
	t.Parallel()
	child := inShell(`trap "sleep 0.5; echo cleaned; exit" TERM; kill 1; ` + idle)
	tr := start(t, setup{}, `trap "exit 3" TERM; `+child+" & wait", asInit(t))
	tr.expect("cleaned")
	tr.expectResult(Result{Code: 3, Stopped: true})
}

// On a host with thousands of processes, reading a file of each at every step would cost most of a core.
func TestRefreshReadsOtherProcessesOnce(t *testing.T) {
	const bystanders = 100
	tr := start(t, setup{}, fmt.Sprintf("for i in $(seq %d); do sleep 600 & done; echo ready; wait", bystanders))
	tr.expect("ready")

	out, err := exec.Command(os.Args[0], "refresher", "", "").Output()
	var first, later int
	if _, scanErr := fmt.Sscan(string(out), &first, &later); err != nil || scanErr != nil {
		t.Fatalf("%q, %v", out, err)
	}
	if later > first/4 {
		t.Errorf("the first refresh makes %d allocations, and a later one %d", first, later)
	}
}

// Each file that a refresh reads needs several allocations, and each name in /proc only one.
func init() {
	roles["refresher"] = func(_, _ string) {
		settled := new(host)
		for range 50 { // a child with a lower PID than its parent's is known one refresh later
			settled.refresh()
		}
		fmt.Println(testing.AllocsPerRun(1, func() { new(host).refresh() }), testing.AllocsPerRun(1, settled.refresh))
	}
}
