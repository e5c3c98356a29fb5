package command

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A start may follow a stop immediately, while the old process is still exiting.
func TestStartRightAfterStop(t *testing.T) {
	f := newFleet(false)
	defer f.stop(5*time.Second, nil)
	n := &devNode{
		id: "n1", logPath: filepath.Join(t.TempDir(), "log"),
		argv: []string{"/bin/sh", "-c", "trap 'sleep 0.3; exit' TERM; while :; do sleep 0.05; done"},
	}
	if err := f.start(n); err != nil {
		t.Fatal(err)
	}
	for _, signal := range []string{"TERM", "KILL"} {
		before := n.cmd.Process.Pid
		for _, words := range [][]string{{"stop", "n1", signal}, {"start", "n1"}} {
			if err := f.handleControl(words); err != nil {
				t.Fatalf("%v: %v", words, err)
			}
		}
		f.mu.Lock()
		if now := n.cmd.Process.Pid; !f.running[n] || now == before {
			t.Errorf("after %s and start: pid %d, want a running process other than %d", signal, now, before)
		}
		f.mu.Unlock()
	}
}

func TestNodesShareTheCores(t *testing.T) {
	for _, c := range []struct {
		environ []string
		cores   int
		want    string
	}{
		{nil, 2, "GOMAXPROCS=1"},
		{[]string{"A=1"}, 16, "A=1 GOMAXPROCS=5"},
		{[]string{"GOMAXPROCS=4"}, 4, "GOMAXPROCS=4"},
		{[]string{"GOMAXPROCS="}, 6, "GOMAXPROCS= GOMAXPROCS=2"}, // the last definition wins
	} {
		if got := strings.Join((&app{environ: c.environ}).nodeEnviron(c.cores), " "); got != c.want {
			t.Errorf("%q on %d cores: %q, want %q", c.environ, c.cores, got, c.want)
		}
	}
}
