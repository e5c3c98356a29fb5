//go:build integration

package clustertest

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestUpgradeOfAStoppedCluster(t *testing.T) {
	t.Parallel()
	upgradeStoppedClusters(t, releases(t)[:1])
}

// upgradeStoppedClusters follows the upgrade from releases that cannot run beside this version: it stops all three
// nodes, and starts this version on their data. One node has missed the latest grants.
func upgradeStoppedClusters(t *testing.T, from []release) {
	for _, r := range from {
		t.Run(r.String(), func(t *testing.T) {
			program := r.binary(t) // before Parallel, so that no build starves a running cluster
			t.Parallel()
			c := New(t, 3, "--snapshot-threshold", "32", "--snapshot-interval", "200ms")
			for _, n := range c.Nodes {
				n.Program = program
			}
			c.Start()
			leader := c.WaitReady()

			const lease = 255
			held := map[string]uint64{}
			var highest uint64
			grant := func(count int) {
				for range count {
					key := fmt.Sprint("key/", len(held))
					highest = c.Obtain(key, lease)
					held[key] = highest
				}
			}
			grant(40)
			Eventually(t, func() error {
				snapshots, _ := filepath.Glob(filepath.Join(leader.Dir, "snapshots", "*[0-9]", "state.bin"))
				if len(snapshots) == 0 {
					return fmt.Errorf("%s has no snapshot", leader.ID)
				}
				return nil
			})
			behind := c.Others(leader)[0]
			behind.Stop()
			grant(5)
			for _, n := range c.Others(behind) {
				n.Stop()
			}

			for _, n := range c.Nodes {
				n.Program = ""
			}
			c.Start()
			c.WaitReady()
			for key, token := range held {
				if reply := c.Ask(wire.Request{Op: wire.OpKeep, Token: token, Lease: lease, Text: []byte(key)}); reply.Op != wire.OpKept {
					t.Errorf("renewal of %s: %v", key, reply)
				}
			}
			if next := c.Obtain("next", lease); next <= highest {
				t.Errorf("token %d after %d", next, highest)
			}
			sameState(t, c)
		})
	}
}
