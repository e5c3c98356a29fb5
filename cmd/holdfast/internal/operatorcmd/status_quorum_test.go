package operatorcmd

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// In each case every node answers the operator and the leader, and no log is many entries behind.
func TestStatusCountsOnlyVotersThatCouldTakeOver(t *testing.T) {
	for problem, fault := range map[string]func(c *virtual.Cluster, n2, n3 *virtual.Node){
		"n2 cannot reach n3, n3 cannot reach n2": func(c *virtual.Cluster, n2, n3 *virtual.Node) { c.Net.Cut(n2.Host, n3.Host) },
		"n3 has a slow disk":                     func(_ *virtual.Cluster, _, n3 *virtual.Node) { n3.SetDiskLatency(550 * time.Millisecond) },
	} {
		t.Run(problem, func(t *testing.T) {
			operate(t, func(all operator, c *virtual.Cluster) {
				c.Transfer(c.Nodes[0])
				c.Leader().Dial().Lock("job", 60)
				all.exits(0, "status --expect-voters 3 -o json", `"failures_tolerated": 1`)

				fault(c, c.Nodes[1], c.Nodes[2])
				time.Sleep(3 * time.Second)
				all.exits(0, "status", "warning: "+problem+".*; failures that the cluster tolerates: 0$")
				all.exits(exit.Unavailable, "status --expect-voters 3", problem)
				all.at(c.Nodes[1]).exits(exit.Unavailable, "status --expect-voters 3", "n3.*tolerates: 0")

				c.Net.Heal()
				c.Nodes[2].SetDiskLatency(virtual.DiskLatency)
				all.exits(0, "status --expect-voters 3 --wait 10s")
			})
		})
	}
}

func TestStatusNamesAHungDisk(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		hung := c.Leader()
		hung.Dial().Lock("job", 60)
		hung.PauseDisk(20 * time.Second)
		time.Sleep(10 * time.Second)
		reason := hung.ID + " is not ready: .*check its disk"
		all.exits(0, "status", reason, "warning: "+hung.ID+" has a slow disk")
		all.at(hung).exits(exit.Unavailable, "status", reason)
		all.exits(0, "status --expect-voters 3 --wait 20s")
	})
}
