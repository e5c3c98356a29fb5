//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func init() {
	roles["shell terminal"] = func(dir, script string) { asShell("terminal", dir, script, false) }
	roles["shell pipeline"] = func(dir, script string) { asShell("pipeline", dir, script, false) }
	roles["background terminal"] = func(dir, script string) { asShell("terminal", dir, script, true) }
	roles["bash"] = func(dir, script string) { inBash(`echo "$(` + play("terminal", dir, script) + `)"`) }
	roles["orphan terminal"] = func(dir, script string) { inBash("(" + play("terminal", dir, script) + " </dev/tty &); read line") }
}

// inBash runs a line in an interactive bash.
func inBash(line string) {
	path, err := exec.LookPath("bash")
	must(err)
	must(syscall.Exec(path, []string{"bash", "--norc", "-i", "-c", line}, os.Environ()))
}

// asShell acts as a job control shell whose only job is a supervisor. It reports when the job stops,
// and continues it in the foreground when a line is typed.
func asShell(role, dir, script string, background bool) {
	out := os.Stdout
	if role == "pipeline" {
		out = os.Stderr
	}
	own := unix.Getpgrp()
	p, err := os.StartProcess(os.Args[0], []string{os.Args[0], role, dir, script}, &os.ProcAttr{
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

// Ctrl-Z stops both the command and its supervisor, whichever has the terminal. Neither the command nor
// a job in its own group may keep running while nothing renews the lock.
func TestCtrlZ(t *testing.T) {
	for _, role := range []string{"shell terminal", "shell pipeline"} {
		// The script starts no processes after the setup: a shell that is waiting for a stopped child
		// to exec does not stop.
		s := startSession(t, setup{}, role, inOwnGroup(`echo "job $$"; exec sleep 1000`)+` & trap 'kill $!; echo interrupted; exit 5' INT
			trap 'echo goes on' CONT; while :; do wait; done`)
		job, _ := readProcess(pidIn(t, s.await("job ")))
		for range 2 {
			s.press(ctrlZ)
			s.await("job stopped")
			for _, pid := range []int{job.parent, job.pid} {
				eventually(t, "all processes are suspended", func() bool {
					p, _ := readProcess(pid)
					return p.suspended
				})
			}
			s.press("fg\n")
			s.await("goes on")
		}
		s.press(ctrlC)
		s.await("interrupted")
		s.await("code 5")
		s.await("in front")
	}
}

// The supervisor is started as by "holdfast lock ... &".
func TestBackgroundJobLeavesTheTerminalAlone(t *testing.T) {
	for _, script := range []string{"exit 3", "kill -9 $$"} {
		s := startSession(t, setup{}, "background terminal", script)
		if got := s.await("job ended"); !strings.Contains(got, "in front: true") {
			t.Errorf("%s: %s", script, got)
		}
	}
}

// The terminal follows the command into a group that it creates: Ctrl-C, Ctrl-Z and input must reach a
// command under timeout(1).
func TestTerminalFollowsTheCommand(t *testing.T) {
	// The script does not end in a read, because a shell puts off a trap whose signal arrives just before that blocks.
	s := startSession(t, setup{}, "shell terminal", inOwnGroup(`trap "echo interrupted; exit 5" INT; echo ready
		for line in 1 2; do read word; echo "got-$word"; done; while :; do sleep 0.01; done`))
	s.await("ready")
	s.press("hello\n")
	s.await("got-hello")
	<-time.After(lateStopWindow) // the SIGCONT that comes with the terminal would undo a Ctrl-Z in the same instant
	s.press(ctrlZ)
	s.await("job stopped")
	s.press("fg\n")
	s.press("again\n")
	s.await("got-again")
	s.press(ctrlC)
	s.await("interrupted")
	// Whether this counts as a stop depends on whether the command was a shell yet when it got the terminal.
	if got := s.await("code 5"); !strings.Contains(got, "terminal back true") {
		t.Error(got)
	}
}

// An interactive shell creates a group and takes the foreground. Sending it SIGCONT on every check
// would undo any stop.
func TestShellTakesTheTerminalItself(t *testing.T) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("there is no bash here")
	}
	s := startSession(t, setup{}, "terminal", `exec `+bash+` --norc -i -c 'trap "echo told to go on" CONT; echo ready; read -t 1; echo end'`)
	s.await("ready")
	s.expect("end")
	s.await("terminal back true")
}

// runuser(1) and shells stop themselves on Ctrl-Z. The user's shell must see the job stop.
func TestCommandThatStopsItself(t *testing.T) {
	s := startSession(t, setup{}, "shell terminal", `trap 'echo goes on; exit 5' CONT; echo ready; kill -STOP $$; while :; do sleep 0.01; done`)
	s.await("ready")
	s.await("job stopped")
	s.press("fg\n")
	s.await("goes on")
	s.await("code 5")
}

// A command in its own session cannot get the terminal. The supervisor forwards Ctrl-C and has the
// terminal at the end.
func TestCommandInASessionOfItsOwn(t *testing.T) {
	s := startSession(t, setup{}, "terminal", `exec setsid sh -c 'trap "exit 9" INT; echo ready; while :; do sleep 0.01; done'`)
	s.await("ready")
	for front, leader := 0, -1; front != leader; <-time.After(10 * time.Millisecond) { // until the supervisor has taken the terminal back
		front, _ = unix.IoctlGetInt(int(s.window.Fd()), unix.TIOCGPGRP)
		leader, _ = unix.IoctlGetInt(int(s.window.Fd()), unix.TIOCGSID)
	}
	s.press(ctrlC)
	s.await("code 9, stopped true, terminal back true")
}

// A command that waits for a terminal it can never get would otherwise hold its lock forever.
func TestTerminalUnavailable(t *testing.T) {
	for script, sig := range map[string]unix.Signal{`read word; exit 5`: unix.SIGHUP, `trap "" HUP; read word; exit 5`: unix.SIGKILL} {
		s := startSession(t, setup{}, "orphan terminal", script)
		s.await(fmt.Sprintf("code %d", 128+int(sig)))
	}
}

// With nested supervisors, the shell sees the stop and "fg" reaches the innermost command.
func TestCtrlZUnderTwoLocks(t *testing.T) {
	inner := play("terminal", newDirectory(t, setup{}), `echo ready; read word; echo "got-$word"; exit 3`)
	s := startSession(t, setup{}, "shell terminal", inner)
	s.await("ready")
	<-time.After(lateStopWindow)
	s.press(ctrlZ)
	s.await("job stopped")
	s.press("fg\n")
	s.press("hello\n")
	s.await("got-hello")
	s.await("code 3, stopped false, terminal back true")
	s.await("in front")
}

// An interactive bash ignores SIGTTIN inside a command substitution, where a read from the background would then fail.
func TestPromptInACommandSubstitution(t *testing.T) {
	s := startSession(t, setup{}, "bash", `echo ready >&2; read word; echo "got-$word"`)
	s.await("ready")
	s.press("hello\n")
	s.await("got-hello")
}
