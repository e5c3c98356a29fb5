//go:build integration

package supervise

import (
	"bufio"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

// The supervisor fails right after starting the command, which immediately leaves the watchdog's group.
func TestWatchdogFindsCommandByMark(t *testing.T) {
	t.Setenv(roleEnv, "watchdog")
	start := func(t *testing.T) (*watchdog, *child, *os.File) {
		l, err := startWatchdog([]string{os.Args[0]}, 50*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(l.close)
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		t.Cleanup(func() { r.Close() })
		c, err := startChild(Command{Path: "/bin/sh", Args: []string{"sh", "-c", inOwnGroup(`trap "" TERM; echo ready; sleep 1000`)},
			Stdin: os.Stdin, Out: w, Err: os.Stderr}, nil, l)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = syscall.Kill(-c.pid, syscall.SIGKILL); <-c.changes })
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
			_ = out.SetReadDeadline(time.Now().Add(10 * time.Second))
			if _, err := io.Copy(io.Discard, out); err != nil {
				t.Errorf("the command is still running: %v", err)
			}
		})
	}
	if !anyAlive([]int{another.pid}, 0) {
		t.Error("the command of another watchdog was killed")
	}
}
