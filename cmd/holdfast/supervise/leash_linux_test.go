package supervise

import (
	"bufio"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

// The supervisor gets as far as starting the command, which leaves the leash's group at once.
func TestLeashWasNeverToldOfTheCommand(t *testing.T) {
	t.Setenv(roleEnv, "leash")
	start := func(t *testing.T) (*leash, *child, *os.File) {
		l, err := startLeash([]string{os.Args[0]}, 50*time.Millisecond)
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
		c, err := startChild(Command{Path: "/bin/sh", Args: []string{"sh", "-c", leaving(`trap "" TERM; echo ready; sleep 1000`)},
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
	for name, fate := range map[string]func(*leash){
		"killed": func(l *leash) { l.pipe.Close() },
		"frozen": func(l *leash) { l.tell(leashHeld, sinceBoot()+100*time.Millisecond, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			l, _, out := start(t)
			fate(l)
			_ = out.SetReadDeadline(time.Now().Add(10 * time.Second))
			if _, err := io.Copy(io.Discard, out); err != nil {
				t.Errorf("the command lives on: %v", err)
			}
		})
	}
	if !living([]int{another.pid}, 0) {
		t.Error("the command of another leash was ended")
	}
}
