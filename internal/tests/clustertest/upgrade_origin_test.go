//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// TestOriginBesideRelease upgrades a release's cluster to nodes that state a namespace, shows it a cluster that was
// formed empty, and downgrades that one with its origin.json and its backup.
func TestOriginBesideRelease(t *testing.T) {
	t.Parallel()
	r := lastRelease(t)
	c := New(t, 3)
	c.Flags = append(c.Flags, briskTimeouts...)
	for _, n := range c.Nodes {
		n.Program = r.binary(t)
	}
	c.Start()
	c.WaitReady()
	c.operate("acquire", "job", "--lease", "255s")
	roll := func(program string, env ...string) {
		for _, n := range c.Nodes {
			n.Stop()
			n.Program = program
			n.Env = env
			n.Start()
			c.WaitReady()
		}
	}
	roll("", "HOLDFAST_PEER_NAMESPACE=production")

	first := c.Nodes[0]
	upgradedDir := first.Dir
	for _, n := range c.Nodes {
		n.Kill()
		n.Dir += ".empty"
	}
	c.Start()
	c.WaitReady()
	first.Stop()
	first.Dir = upgradedDir
	first.Start()
	Eventually(t, func() error {
		if s := first.status(); !problem.Has(s.Problems, problem.SecondCluster) || s.Role == "superseded" {
			return fmt.Errorf("the upgraded node is %s with %v", s.Role, s.Problems)
		}
		return nil
	})
	first.Kill()
	first.Dir += ".empty"
	first.Start()
	c.WaitReady()

	file := filepath.Join(t.TempDir(), "backup.tar")
	c.operate("acquire", "later", "--lease", "255s")
	c.operate("snapshot", "save", file)
	roll(r.binary(t))
	c.operate("snapshot", "restore", "--no-pause", file)
	if locks := c.WaitReady().Locks("").Locks; len(locks) != 1 || locks[0].Key != "later" {
		t.Errorf("the downgraded cluster has %+v", locks)
	}
}
