//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/internal/testutil/pty"
)

func init() {
	roles["terminal"] = func(dir, script string) { onTerminal(dir, script, os.Stdout) }
	roles["reporter terminal"] = func(dir, script string) { reporterRole("caller", "exec "+play("terminal", dir, script)+" </dev/tty") }
	// Its output is not the terminal, so the command is not interactive.
	roles["pipeline"] = func(dir, script string) { onTerminal(dir, script, os.Stderr) }
}

// onTerminal acts as a supervisor with a terminal. It prints the result, and whether it got the terminal back.
func onTerminal(dir, script string, out *os.File) {
	result, err := supervisorRole(dir, script, out)
	front, _ := unix.IoctlGetInt(0, unix.TIOCGPGRP)
	fmt.Fprintf(out, "code %d, stopped %v, terminal back %v, error %v\n", result.Code, result.Stopped, front == unix.Getpgrp(), err)
}

// A session is a role that runs on a new terminal.
type session struct {
	*testing.T
	window *os.File
	lines  chan string
}

func startSession(t *testing.T, s setup, role, script string) *session {
	t.Helper()
	window, tty := pty.Open(t)
	defer tty.Close()
	r, w, err := os.Pipe()
	must(err)
	defer w.Close()
	t.Cleanup(func() { r.Close() })

	dir := newDirectory(t, s)
	cmd := exec.Command(os.Args[0], role, dir, script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	cmd.Dir = dir
	cmd.Stdin = tty
	cmd.Stdout = tty
	cmd.Stderr = tty
	from := window
	if strings.HasSuffix(role, "pipeline") {
		cmd.Stderr = w
		from = r
	}
	must(cmd.Start())
	t.Cleanup(func() {
		setDeadline(dir, time.Now())
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	lines := make(chan string, 1000)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(from); scanner.Scan(); {
			lines <- scanner.Text()
		}
	}()
	return &session{T: t, window: window, lines: lines}
}

// await returns the first line that contains want. The terminal also echoes the input.
func (s *session) await(want string) string {
	s.Helper()
	var seen []string
	timeout := time.After(patience)
	for {
		select {
		case line, open := <-s.lines:
			if open && strings.Contains(line, want) {
				return line
			}
			seen = append(seen, line)
			if open {
				continue
			}
		case <-timeout:
		}
		s.Fatalf("no %q in %q", want, seen)
	}
}

// expect checks the next line.
func (s *session) expect(want string) {
	s.Helper()
	if got := s.await(""); !strings.Contains(got, want) {
		s.Fatalf("got %q, want %q", got, want)
	}
}

func (s *session) press(keys string) { fmt.Fprint(s.window, keys) }

const ctrlC, ctrlZ, ctrlBackslash = "\x03", "\x1a", "\x1c"

func TestCommandReadsTheTerminal(t *testing.T) {
	for _, role := range []string{"terminal", "pipeline"} {
		s := startSession(t, setup{}, role, `echo ready; read word; echo "got-$word"; exit 4`)
		s.await("ready")
		s.press("hello\n")
		s.await("got-hello")
		s.await("code 4, stopped false, terminal back true, error <nil>")
	}
}

func TestCtrlCReachesTheCommand(t *testing.T) {
	s := startSession(t, setup{}, "terminal", `trap 'echo interrupted; exit 9' INT; echo ready; `+idle)
	s.await("ready")
	s.press(ctrlC)
	s.await("interrupted")
	s.await("code 9, stopped true, terminal back true")
}

// The caller is in the supervisor's group, as make is. The command survives Ctrl-C.
func TestCtrlCReachesTheCallerAtOnce(t *testing.T) {
	t.Parallel()
	s := startSession(t, setup{}, "reporter terminal", reporter("command", ""))
	command := pidIn(t, s.await("command "))
	s.press(ctrlC)
	both := s.await("SIGINT") + s.await("SIGINT")
	if !strings.Contains(both, "caller") || !strings.Contains(both, "command") {
		t.Fatalf("the signal has reached %q", both)
	}
	time.Sleep(reactionTime)
	kill(t, command, unix.SIGALRM)
	s.expect("code 3")
}

// The job is over, and the supervisor has not learned of that yet.
func TestCtrlCAfterTheJobReachesTheCaller(t *testing.T) {
	t.Parallel()
	s := startSession(t, setup{}, "reporter terminal", `echo watchdog $PPID; read line`)
	watchdog, _ := readProcess(pidIn(t, s.await("watchdog ")))
	must(unix.Kill(watchdog.parent, unix.SIGSTOP))
	defer unix.Kill(watchdog.parent, unix.SIGCONT)

	s.press("\n")
	awaitExit(t, watchdog.pid)
	s.press(ctrlC)
	s.await("caller SIGINT")
}

// The script's background step ignores Ctrl-C.
func TestStepEndsBeforeTheRunAfterCtrlC(t *testing.T) {
	t.Parallel()
	s := startSession(t, setup{KillAfter: 100 * time.Millisecond}, "terminal", `trap "exit 0" INT; `+inShell(stubborn)+` & wait`)
	step := pidIn(t, s.await("step"))
	s.press(ctrlC)
	s.await("code 0, stopped true, terminal back true")
	if isRunning(step) {
		t.Error("the step is still running")
	}
}

// The terminal signals the command's group in the role "terminal", and the supervisor's in "pipeline". A worker in
// another group gets the signal only as an orphan.
func TestTypedSignalsReachEachProcessOnce(t *testing.T) {
	type typing struct {
		role, key, signal string
		mode              KillMode
		nested            bool
	}
	each(t, map[string]typing{
		"terminal":        {role: "terminal", key: ctrlC, signal: "SIGINT"},
		"terminal, mixed": {role: "terminal", key: ctrlC, signal: "SIGINT", mode: KillMixed},
		"pipeline":        {role: "pipeline", key: ctrlC, signal: "SIGINT"},
		"pipeline, mixed": {role: "pipeline", key: ctrlBackslash, signal: "SIGQUIT", mode: KillMixed},
		"nested, mixed":   {role: "pipeline", key: ctrlC, signal: "SIGINT", mode: KillMixed, nested: true},
	}, func(t *testing.T, c typing) {
		script := reporter("master", reporter("helper", inOwnGroup(worker)))
		if c.nested {
			script = "exec " + play("supervisor", newDirectory(t, setup{KillMode: c.mode}), script)
		}
		s := startSession(t, setup{KillMode: c.mode}, c.role, script)
		parents := []int{pidIn(t, s.await("master ")), pidIn(t, s.await("helper "))}
		worker := pidIn(t, s.await("worker "))
		time.Sleep(reactionTime)

		s.press(c.key)
		both := s.await(c.signal) + s.await(c.signal)
		if !strings.Contains(both, "master") || !strings.Contains(both, "helper") {
			t.Fatalf("the signal has reached %q", both)
		}
		time.Sleep(reactionTime)
		for _, pid := range parents {
			kill(t, pid, unix.SIGALRM)
		}
		s.expect("worker " + c.signal)
		time.Sleep(reactionTime)
		kill(t, worker, unix.SIGKILL)
		s.expect("terminal back true")
	})
}

// Without a shell to continue it, a command stopped by Ctrl-Z continues by itself.
func TestCtrlZWithoutAShell(t *testing.T) {
	s := startSession(t, setup{}, "terminal", `echo ready; read word; echo "got-$word"`)
	s.await("ready")
	s.press(ctrlZ + "hello\n")
	s.await("got-hello")
	s.await("code 0, stopped false, terminal back true")
}

// The forked process takes the terminal before its exec fails.
func TestFailedStartRestoresTheTerminal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "no-program")
	must(os.WriteFile(path, []byte("neither a program nor a script\x00"), 0o700))
	got := startSession(t, setup{}, "terminal", path).await("terminal back")
	if !strings.Contains(got, "terminal back true") || !strings.Contains(got, "format error") {
		t.Error(got)
	}
}
