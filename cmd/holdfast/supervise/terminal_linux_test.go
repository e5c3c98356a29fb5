//go:build integration

package supervise

import (
	"bufio"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func init() { terminalRole = onTerminal }

// openPty opens a pseudo-terminal and returns its master (window) and slave (tty) ends.
func openPty(t *testing.T) (window, tty *os.File) {
	t.Helper()
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("this machine has no pseudo-terminals: %v", err)
	}
	t.Cleanup(func() { window.Close() })
	if err := unix.IoctlSetPointerInt(int(window.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(window.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	return window, tty
}

// onTerminal acts as a supervisor with a terminal. It prints the exit code and whether it got the
// terminal back.
func onTerminal(role, script string) {
	if parent, role, ok := strings.Cut(role, " "); ok && parent == "orphan" {
		asExitingShell(role, script)
		return
	} else if ok {
		asShell(role, script, parent == "background")
		return
	}
	os.Setenv(roleEnv, "watchdog")
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, Caught()...)
	out := os.Stdout
	if role == "pipeline" { // stdout is not the terminal, so the command is not interactive
		out = os.Stderr
	}
	path := "/bin/sh"
	if strings.HasPrefix(script, "/") { // execute the file directly
		path = script
	}
	result, err := Run(Command{
		Path: path, Args: []string{"sh", "-c", script}, Env: os.Environ(), Retried: os.Getenv(retriedEnv) != "",
		Stdin: os.Stdin, Out: out, Err: out, Lease: time.Minute, KillAfter: roleKillAfter(), MixedKill: os.Getenv(mixedEnv) != "",
		Signals: signals, Leash: []string{os.Args[0]}, Log: func(string, ...any) {},
	}, newFakeLock(time.Hour))
	front, _ := unix.IoctlGetInt(0, unix.TIOCGPGRP)
	fmt.Fprintf(out, "code %d, terminal back %v, error %v\n", result.Code, front == unix.Getpgrp(), err)
}

// session starts a supervisor on a new terminal and returns its output.
func session(t *testing.T, role, script string) (window *os.File, lines *bufio.Scanner, wait func()) {
	t.Helper()
	window, tty := openPty(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	files := []*os.File{tty, tty, tty}
	from := window
	if strings.HasSuffix(role, "pipeline") {
		files[2], from = w, r
	}
	p, err := os.StartProcess(os.Args[0], []string{os.Args[0], script}, &os.ProcAttr{
		Files: files, Env: append(os.Environ(), roleEnv+"="+role),
		Sys: &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 0},
	})
	if err != nil {
		t.Fatal(err)
	}
	tty.Close()
	w.Close()
	t.Cleanup(func() { r.Close() })
	return window, bufio.NewScanner(from), func() {
		if _, err := p.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// await returns the first line that contains want. The terminal also echoes the input.
func await(t *testing.T, lines *bufio.Scanner, want string) string {
	t.Helper()
	var seen []string
	for lines.Scan() {
		if seen = append(seen, lines.Text()); strings.Contains(lines.Text(), want) {
			return lines.Text()
		}
	}
	t.Fatalf("no %q in %q: %v", want, seen, lines.Err())
	return ""
}

func TestCommandReadsTheTerminal(t *testing.T) {
	for _, role := range []string{"terminal", "pipeline"} {
		window, lines, wait := session(t, role, `echo ready; read word; echo "got-$word"; exit 4`)
		await(t, lines, "ready")
		fmt.Fprintln(window, "hello")
		await(t, lines, "got-hello")
		await(t, lines, "code 4, terminal back true, error <nil>")
		wait()
	}
}

func TestCtrlCReachesTheCommand(t *testing.T) {
	window, lines, wait := session(t, "terminal", `trap 'echo interrupted; exit 9' INT; echo ready; while :; do sleep 0.01; done`)
	await(t, lines, "ready")
	fmt.Fprint(window, "\x03")
	await(t, lines, "interrupted")
	await(t, lines, "code 9, terminal back true")
	wait()
}

// Without a shell to continue it, a command stopped by Ctrl-Z continues by itself.
func TestCtrlZWithoutAShell(t *testing.T) {
	window, lines, wait := session(t, "terminal", `echo ready; read word; echo "got-$word"`)
	await(t, lines, "ready")
	fmt.Fprint(window, "\x1a")
	fmt.Fprintln(window, "hello")
	await(t, lines, "got-hello")
	await(t, lines, "code 0, terminal back true")
	wait()
}

// The forked process takes the terminal before its exec fails.
func TestFailedStartRestoresTheTerminal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "no-program")
	if err := os.WriteFile(path, []byte("neither a program nor a script\x00"), 0o700); err != nil {
		t.Fatal(err)
	}
	_, lines, wait := session(t, "terminal", path)
	if got := await(t, lines, "terminal back"); !strings.Contains(got, "terminal back true") || !strings.Contains(got, "format error") {
		t.Error(got)
	}
	wait()
}
