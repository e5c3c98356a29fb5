//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// TestDowngradeAfterAPause gives a release the backup, the directories and the log of a cluster that has been paused.
func TestDowngradeAfterAPause(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t)
	c := Start(t, 3)
	c.awaitProtocol2()
	c.operate("acquire", "job", "--lease", "255s")
	c.operate("pause", "1h")
	file := filepath.Join(t.TempDir(), "backup.tar")
	c.operate("snapshot", "save", file)
	c.runProgram(old, 0, "snapshot", "inspect", file)

	c.operate("pause", "end")
	for _, n := range c.Nodes {
		Eventually(t, func() error {
			if !strings.Contains(n.Log(), "took snapshots without the pause") {
				return fmt.Errorf("%s still has the pause in its data", n.ID)
			}
			return nil
		})
	}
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
}
