//go:build integration

package supervise

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startWatched starts a script under a watchdog, without a supervisor, and returns the script's output.
func startWatched(t *testing.T, grace time.Duration, mixed bool, script string) (*watchdog, *child, *os.File) {
	t.Helper()
	t.Setenv(roleEnv, "watchdog")
	wd, err := startWatchdog([]string{os.Args[0]}, grace, mixed)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(wd.close)

	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	t.Cleanup(func() { r.Close() })
	c, err := startChild(Command{Path: "/bin/sh", Args: []string{"sh", "-c", script}, Stdin: os.Stdin, Out: w, Err: w}, nil, wd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.signal(syscall.SIGKILL)
		for status := range c.changes {
			if !status.Stopped() {
				return
			}
		}
	})
	return wd, c, r
}

// expectEOF waits until the last process that has the command's output open has exited.
func expectEOF(t *testing.T, out *os.File) {
	t.Helper()
	_ = out.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.Copy(io.Discard, out); err != nil {
		t.Errorf("the command is still running: %v", err)
	}
}

// The supervisor fails right after starting the command, which immediately leaves the watchdog's group.
func TestWatchdogFindsCommandByMark(t *testing.T) {
	start := func(t *testing.T) (*watchdog, *child, *os.File) {
		l, c, r := startWatched(t, 50*time.Millisecond, false, inOwnGroup(`trap "" TERM; echo ready; sleep 1000`))
		if line, err := bufio.NewReader(r).ReadString('\n'); line != "ready\n" {
			t.Fatal(line, err)
		}
		return l, c, r
	}
	_, another, _ := start(t)
	for name, failSupervisor := range map[string]func(*watchdog){
		"killed": func(l *watchdog) { l.stdin.Close() },
		"frozen": func(l *watchdog) { l.setDeadline(msgHeld, sinceBoot()+100*time.Millisecond, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			l, _, out := start(t)
			failSupervisor(l)
			expectEOF(t, out)
		})
	}
	if !anyAlive([]int{another.pid}, 0) {
		t.Error("the command of another watchdog was killed")
	}
}

// A stopped supervisor does not reap a command that finishes meanwhile. The watchdog's SIGTERM has not cut that command short.
func TestWatchdogReportsNoSIGTERMAfterTheExit(t *testing.T) {
	wd, _, leftover := startWatched(t, time.Hour, false, "exec sleep 600")
	finished := exec.Command("true")
	finished.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: wd.group()}
	if err := finished.Start(); err != nil {
		t.Fatal(err)
	}
	defer finished.Wait()
	if err := unix.Waitid(unix.P_PID, finished.Process.Pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}

	wd.setDeadline(msgHeld, sinceBoot()+time.Hour, &child{groups: groups{firstPID: finished.Process.Pid}})
	expectEOF(t, leftover)
	wd.query()
	if wd.sentSIGTERM {
		t.Error("the command counts as terminated")
	}
}
