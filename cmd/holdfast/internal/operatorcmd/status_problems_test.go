package operatorcmd

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestStatusFailsForASecondCluster(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		n := c.Nodes[0]
		n.Stop()
		c.WaitReady()
		former := n.Recover()
		n.Start()
		time.Sleep(3 * time.Second)
		all.exits(exit.Unavailable, "status", `n1 +superseded +- `, "warning: node n1 was recovered as a second cluster", "two clusters claim")
		all.at(c.Nodes[1]).exits(exit.Unavailable, "status", "warning: node n1 at .* belongs to a newly recovered cluster")
		all.exits(exit.Unavailable, "status -o json", `"kind": "second_cluster"`)
		all.exits(0, "locks")

		n.Stop()
		n.Config.Cluster.DataDir = former
		n.Start()
		all.exits(0, "status --expect-voters 3 --wait 5s")
	})
}

func TestStatusFailsForSeveralClusters(t *testing.T) {
	t.Parallel()
	alone := func(cfg *node.Config) {
		isOther := func(p cluster.Peer) bool { return p.ID != cfg.Cluster.NodeID }
		cfg.Cluster.Peers = slices.DeleteFunc(slices.Clone(cfg.Cluster.Peers), isOther)
	}
	virtual.Run(t, virtual.Config{Stopped: true, Tune: alone}, func(t *testing.T, c *virtual.Cluster) {
		all := operator{t: t, c: c}
		for _, n := range c.Nodes {
			n.Start()
			all.at(n).exits(0, "status --wait 1m")
			all.admins = append(all.admins, n.Admin)
		}
		const cause = `belongs to cluster test \(ID .* to test \(ID .*"Two clusters"`
		all.exits(exit.Refused, "status", `n1 +leader`, `n2 +leader`, `n3 +leader`, cause)
		for _, line := range []string{"status -o json", "status --wait 1m", "status --expect-voters 1", "locks"} {
			all.exits(exit.Refused, line, cause)
		}

		c.Nodes[0].Stop()
		all.exits(exit.Refused, "status", `unreachable`, cause)
		c.Nodes[1].Stop()
		all.exits(0, "status")

		all.admins = append(all.admins, c.Neighbor(virtual.Config{Name: "other", Nodes: 1}).Nodes[0].Admin)
		all.exits(exit.Refused, "status", "select it with --cluster-name")
		all.exits(0, "status --cluster-name other")
	})
}

func TestStatusNamesAnOutdatedNode(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.Nodes[0].Recover()
		c.Nodes[0].Start()
		c.WaitReady()
		c.Nodes[2].Start()
		time.Sleep(time.Second)
		const outdated = "warning: node n3 has given way .* check .* n3 is outdated .* empty data directory"
		all.exits(0, "status", `n3 +superseded +- +\d+ +\d+ +unknown `, outdated)
		all.at(c.Nodes[2]).exits(exit.Unavailable, "status", outdated)
	})
}

func TestStatusNamesMissingFiles(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		c.Transfer(c.Nodes[0])
		if err := os.RemoveAll(c.Nodes[2].Config.Cluster.DataDir); err != nil {
			all.t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		all.exits(0, "status", `warning: node n3 has lost its files .*"holdfast snapshot save FILE" first`)
		all.at(c.Nodes[1]).exits(exit.Unavailable, "status --expect-voters 3", "n3 has lost its files")
	})
}

func TestStatusNamesTheConnectionLimit(t *testing.T) {
	operate(t, func(all operator, c *virtual.Cluster) {
		n := c.Nodes[2]
		n.Stop()
		n.Config.FrontEnd.MaxSessions = 2
		n.Config.FrontEnd.OpenFileLimit = 1024
		n.Start()
		c.WaitReady()
		n.Dial2()
		n.Dial2()
		all.exits(0, "status", "warning: node n3 has reached its limit of 2 connections .*open-file limit of 1024")
	})
}
