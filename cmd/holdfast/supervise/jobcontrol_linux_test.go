//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// asShell acts as a job control shell whose only job is a supervisor. It reports when the job stops,
// and continues it in the foreground when a line is typed.
func asShell(role, script string, background bool) {
	out := os.Stdout
	if role == "pipeline" {
		out = os.Stderr
	}
	os.Setenv(roleEnv, role)
	own := unix.Getpgrp()
	p, err := os.StartProcess(os.Args[0], []string{os.Args[0], script}, &os.ProcAttr{
		Files: []*os.File{os.Stdin, os.Stdout, os.Stderr},
		Sys:   &syscall.SysProcAttr{Setpgid: true, Foreground: !background, Ctty: 0},
	})
	if err != nil {
		fmt.Fprintln(out, err)
		return
	}
	signal.Ignore(unix.SIGTTOU)
	for {
		var status unix.WaitStatus
		if _, err := unix.Wait4(p.Pid, &status, unix.WUNTRACED, nil); err == unix.EINTR {
			continue
		}
		front, _ := unix.IoctlGetInt(0, unix.TIOCGPGRP)
		if !status.Stopped() {
			fmt.Fprintf(out, "job ended, the shell is in front: %v\n", front == own)
			return
		}
		_ = unix.IoctlSetPointerInt(0, unix.TIOCSPGRP, own)
		fmt.Fprintln(out, "job stopped")
		if _, err := bufio.NewReader(os.Stdin).ReadString('\n'); err != nil {
			return // the kernel hangs up the job
		}
		_ = unix.IoctlSetPointerInt(0, unix.TIOCSPGRP, p.Pid)
		_ = unix.Kill(-p.Pid, unix.SIGCONT)
	}
}

// statOf returns /proc/PID/stat. The process's state and parent follow its name.
func statOf(t *testing.T, pid string) string {
	t.Helper()
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		t.Fatal(err)
	}
	return string(stat)
}

// awaitStopped waits until a process is stopped.
func awaitStopped(t *testing.T, pid string) {
	t.Helper()
	for begin := time.Now(); ; <-time.After(time.Millisecond) {
		_, stat, _ := strings.Cut(statOf(t, pid), ") ")
		if stat[0] == 'T' {
			return
		}
		if time.Since(begin) > 5*time.Second {
			t.Fatalf("after Ctrl-Z a process of the command is in state %c", stat[0])
		}
	}
}

// Ctrl-Z stops both the command and its supervisor, whichever has the terminal. Neither the command nor
// a job in its own group may keep running while nothing renews the lock.
func TestCtrlZ(t *testing.T) { inEachKillMode(t, suspendAndResume) }

func suspendAndResume(t *testing.T) {
	for _, role := range []string{"shell terminal", "shell pipeline"} {
		// The script starts no processes after the setup: a shell that is waiting for a stopped child
		// to exec does not stop.
		window, lines, wait := session(t, role, inOwnGroup(`echo "job $$"; exec sleep 1000`)+` & trap 'kill $!; echo interrupted; exit 5' INT
			trap 'echo goes on' CONT; while :; do wait; done`)
		job := strings.Fields(await(t, lines, "job "))[1]
		_, stat, _ := strings.Cut(statOf(t, job), ") ")
		shell := strings.Fields(stat)[1]
		for range 2 {
			fmt.Fprint(window, "\x1a")
			await(t, lines, "job stopped")
			for _, pid := range []string{shell, job} {
				awaitStopped(t, pid)
			}
			fmt.Fprintln(window, "fg")
			await(t, lines, "goes on")
		}
		fmt.Fprint(window, "\x03")
		await(t, lines, "interrupted")
		await(t, lines, "code 5")
		await(t, lines, "in front")
		wait()
	}
}

// The supervisor is started as by "holdfast lock ... &".
func TestBackgroundJobLeavesTheTerminalAlone(t *testing.T) {
	for _, script := range []string{"exit 3", "kill -9 $$"} {
		_, lines, wait := session(t, "background terminal", script)
		if got := await(t, lines, "job ended"); !strings.Contains(got, "in front: true") {
			t.Errorf("%s: %s", script, got)
		}
		wait()
	}
}

// An interactive shell puts each of its jobs into its own process group.
func TestJobsOfAShellEndToo(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	lock := newFakeLock(time.Minute)
	tr := startWith(t, lock, Command{Lease: time.Minute, KillAfter: 100 * time.Millisecond, Log: t.Logf, Leash: []string{os.Args[0]}},
		`trap "" TERM; `+inOwnGroup(`echo $$; while :; do sleep 0.01; done`)+` & while :; do wait; done`)
	pid, err := strconv.Atoi(tr.line())
	if err != nil {
		t.Fatal(err)
	}
	close(lock.lost)
	if got := tr.finish(); !got.Lost || got.Remains {
		t.Errorf("%+v", got)
	}
	if unix.Kill(pid, 0) == nil && !isZombie(pid) {
		_ = unix.Kill(pid, unix.SIGKILL)
		t.Error("a job of the command is still running")
	}
}

// Otherwise the jobs would keep running after the shell has exited and the lock is released.
func TestStopReachesTheJobsOfAShell(t *testing.T) {
	tr := start(t, newFakeLock(time.Minute), time.Minute, time.Second,
		inOwnGroup(`trap "echo job ends; exit 0" TERM; echo ready; while :; do sleep 0.01; done`)+` & wait`)
	tr.expect("ready")
	tr.signals <- unix.SIGTERM
	tr.expect("job ends")
	if got := tr.finish(); got.Code != 128+int(unix.SIGTERM) || got.Lost {
		t.Errorf("%+v", got)
	}
}

// The terminal follows the command into a group that it creates: Ctrl-C, Ctrl-Z and input must reach a
// command under timeout(1).
func TestTerminalFollowsTheCommand(t *testing.T) {
	window, lines, wait := session(t, "shell terminal",
		inOwnGroup(`trap "echo interrupted; exit 5" INT; echo ready; while read word; do echo "got-$word"; done`))
	await(t, lines, "ready")
	fmt.Fprintln(window, "hello")
	await(t, lines, "got-hello")
	fmt.Fprint(window, "\x1a")
	await(t, lines, "job stopped")
	fmt.Fprintln(window, "fg")
	fmt.Fprintln(window, "again")
	await(t, lines, "got-again")
	fmt.Fprint(window, "\x03")
	await(t, lines, "interrupted")
	await(t, lines, "code 5, terminal back true")
	wait()
}

// An interactive shell creates a group and takes the foreground. Sending it SIGCONT on every check
// would undo any stop.
func TestShellTakesTheTerminalItself(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("there is no bash here")
	}
	_, lines, wait := session(t, "terminal", `exec `+bash+` --norc -i -c 'trap "echo told to go on" CONT; echo ready; read -t 1; echo end'`)
	await(t, lines, "ready")
	for lines.Scan() && !strings.Contains(lines.Text(), "end") {
		if strings.Contains(lines.Text(), "told") {
			t.Error("the shell received SIGCONT although it had not stopped")
			break
		}
	}
	await(t, lines, "terminal back true")
	wait()
}

// The ID of a group that has exited may be reused by the time the lock is lost.
func TestExitedGroupsAreDropped(t *testing.T) {
	cmd := exec.Command("/bin/sh", "-c", inOwnGroup("echo ready; read line")+" <&3 & wait; echo over; read line")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	end, job, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.ExtraFiles = []*os.File{end}
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	end.Close()
	lines := bufio.NewScanner(out)
	g := groups{firstPID: cmd.Process.Pid, initial: cmd.Process.Pid}
	for _, want := range []struct {
		line string
		jobs int
	}{{"ready", 1}, {"over", 0}} {
		if !lines.Scan() || lines.Text() != want.line {
			t.Fatalf("%q, want %q", lines.Text(), want.line)
		}
		if g.scan(); len(g.jobs) != want.jobs {
			t.Errorf("%s: %d groups of jobs, want %d", want.line, len(g.jobs), want.jobs)
		}
		job.Close()
	}
	in.Close()
	_ = cmd.Wait()
}

// In a container the supervisor may be PID 1 and must reap orphans.
func TestOrphansInAContainer(t *testing.T) {
	const script = `for i in 1 2 3 4 5; do sh -c 'sleep 0.1 &'; done; i=0
		while [ $i -lt 200 ] && { sleep 0.1; grep -ls '^State:.Z' /proc/[0-9]*/status; }; do i=$((i+1)); done; echo $i`
	cmd := exec.Command("unshare", "-pf", "--mount-proc", os.Args[0], script)
	cmd.Env = append(os.Environ(), roleEnv+"=supervisor")
	out, err := cmd.CombinedOutput()
	if strings.Contains(string(out), "unshare") {
		t.Skipf("no containers here: %s", out)
	}
	lines := strings.Fields(string(out))
	if err != nil || len(lines) == 0 || lines[len(lines)-1] == "200" {
		t.Errorf("%v: %s", err, out)
	}
}

// runuser(1) and shells stop themselves on Ctrl-Z. The user's shell must see the job stop.
func TestCommandThatStopsItself(t *testing.T) {
	window, lines, wait := session(t, "shell terminal", `trap 'echo goes on; exit 5' CONT; echo ready; kill -STOP $$; while :; do sleep 0.01; done`)
	await(t, lines, "ready")
	await(t, lines, "job stopped")
	fmt.Fprintln(window, "fg")
	await(t, lines, "goes on")
	await(t, lines, "code 5")
	wait()
}

// A command in its own session cannot get the terminal. The supervisor forwards Ctrl-C and has the
// terminal at the end.
func TestCommandInASessionOfItsOwn(t *testing.T) {
	window, lines, wait := session(t, "terminal", `exec setsid sh -c 'trap "exit 9" INT; echo ready; while :; do sleep 0.01; done'`)
	await(t, lines, "ready")
	for front, leader := 0, -1; front != leader; <-time.After(10 * time.Millisecond) { // until the supervisor has taken the terminal back
		front, _ = unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPGRP)
		leader, _ = unix.IoctlGetInt(int(window.Fd()), unix.TIOCGSID)
	}
	fmt.Fprint(window, "\x03")
	await(t, lines, "code 9, terminal back true")
	wait()
}

// asExitingShell acts as a background shell that exits before its supervisor: "(holdfast lock ... &)".
func asExitingShell(role, script string) {
	left := os.Getenv(leftEnv) != ""
	cmd := exec.Command(os.Args[0], script)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), leftEnv+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !left}
	if left {
		cmd.Env = append(cmd.Env, roleEnv+"="+role)
	}
	if err := cmd.Start(); err != nil {
		fmt.Println(err)
	}
	if !left {
		_ = cmd.Wait()
		_, _ = bufio.NewReader(os.Stdin).ReadString('\n') // keep the terminal open
	}
}

const leftEnv = "SUPERVISE_TEST_LEFT"

// A command that waits for a terminal it can never get would otherwise hold its lock forever.
func TestTerminalUnavailable(t *testing.T) {
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP) // under nohup, children would otherwise inherit that it is ignored
	defer signal.Reset(unix.SIGHUP)
	for script, sig := range map[string]unix.Signal{`read word; exit 5`: unix.SIGHUP, `trap "" HUP; read word; exit 5`: unix.SIGKILL} {
		window, lines, wait := session(t, "orphan terminal", script)
		await(t, lines, fmt.Sprintf("code %d", 128+int(sig)))
		fmt.Fprintln(window, "exit")
		wait()
	}
}

// With nested supervisors, the shell sees the stop and "fg" reaches the innermost command.
func TestCtrlZUnderTwoLocks(t *testing.T) {
	inner := roleEnv + "=terminal " + os.Args[0] + ` 'echo ready; read word; echo "got-$word"; exit 3'`
	window, lines, wait := session(t, "shell terminal", inner)
	await(t, lines, "ready")
	<-time.After(lateStopWindow)
	fmt.Fprint(window, "\x1a")
	await(t, lines, "job stopped")
	fmt.Fprintln(window, "fg")
	fmt.Fprintln(window, "hello")
	await(t, lines, "got-hello")
	await(t, lines, "code 3, terminal back true")
	await(t, lines, "in front")
	wait()
}
