//go:build integration

package clustertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestStoredPause opens the paused data directories that testdata/upgrade/make.sh has written.
func TestStoredPause(t *testing.T) {
	t.Parallel()
	archives, _ := filepath.Glob("testdata/upgrade/*-paused.tar.gz")
	if len(archives) == 0 {
		t.Fatal("no fixture has a pause")
	}
	for _, archive := range archives {
		for _, place := range []string{"log", "snapshot"} {
			t.Run(filepath.Base(archive)+"/"+place, func(t *testing.T) {
				t.Parallel()
				checkStoredPause(t, filepath.Join(unpack(t, archive), place), place == "snapshot")
			})
		}
	}
}

func checkStoredPause(t *testing.T, dir string, isInSnapshot bool) {
	var format []byte
	if states, _ := filepath.Glob(filepath.Join(dir, "snapshots/*/state.bin")); len(states) > 0 {
		format, _ = os.ReadFile(states[0])
	}
	if strings.HasPrefix(string(format), "hfsnap\x00\x04") != isInSnapshot {
		t.Fatalf("the fixture's snapshot begins with %.8q", format)
	}

	c := New(t, 1)
	shown := "pause grants for 3h0m0s"
	if isInSnapshot {
		shown = "grants are paused for another 2h59m"
	}
	if out := c.operate("inspect", dir); !strings.Contains(out, shown) {
		t.Errorf("inspect does not say %q:\n%s", shown, out)
	}

	c.Nodes[0].Dir = dir
	c.Nodes[0].Start()
	leader := c.WaitReady()
	left := time.Duration(leader.status().PauseLeftMS) * time.Millisecond
	if left < 170*time.Minute || left > 3*time.Hour {
		t.Errorf("the pause of three hours has %s left", left)
	}
	if locks := leader.Locks("").Locks; len(locks) != 1 || locks[0].Key != "kept" {
		t.Errorf("the locks are %+v", locks)
	}
	c.runProgram(c.binary(), 73, "acquire", "free", "--lease", "1m")
	c.operate("pause", "end")
	c.operate("acquire", "free", "--lease", "1m")
}

// TestDowngradeDuringAPause gives the last release the backup, the directories and the log of a paused cluster.
func TestDowngradeDuringAPause(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t)
	c := Start(t, 3)
	c.operate("acquire", "job", "--lease", "255s")
	c.operate("pause", "end") // with no pause to end
	c.operate("pause", "1h")
	file := filepath.Join(t.TempDir(), "backup.tar")
	c.operate("snapshot", "save", file)
	c.runProgram(old, 0, "snapshot", "inspect", file)

	for i, n := range c.Nodes {
		n.Stop()
		n.Program = old
		if i == len(c.Nodes)-1 { // an empty node, whose leader runs the release
			n.Dir += ".empty"
		}
		n.Start()
		c.WaitReady()
	}
	if locks := c.WaitReady().Locks("").Locks; len(locks) != 1 {
		t.Errorf("the downgraded cluster has %+v", locks)
	}
	c.runProgram(old, 73, "acquire", "free", "--lease", "1m")
}
