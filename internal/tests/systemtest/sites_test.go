package systemtest

// Clusters beyond one rack: distant regions, and storage that the nodes share.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// distantSites follows "Distant sites" in docs/install.md for a round trip of 150 ms.
func distantSites(c *node.Config) { c.Cluster.HeartbeatTimeout = 1200 * time.Millisecond }

func onBolt(c *node.Config) { c.Cluster.LogStore = cluster.LogStoreBolt }

func setRoundTrip(c *Cluster, a, b string, roundTrip time.Duration) {
	c.Net.SetLatency(a, b, roundTrip/2)
	c.Net.SetLatency(b, a, roundTrip/2)
}

// spreadOverRegions assigns the nodes to three regions in turn. The clients are in the first.
func spreadOverRegions(c *Cluster) {
	roundTripMS := [3][3]time.Duration{{1, 30, 120}, {30, 1, 150}, {120, 150, 1}}
	for i, n := range c.Nodes {
		setRoundTrip(c, n.Host, ClientHost, roundTripMS[i%3][0]*time.Millisecond)
		for j, other := range c.Nodes[:i] {
			setRoundTrip(c, n.Host, other.Host, roundTripMS[i%3][j%3]*time.Millisecond)
		}
	}
}

// A node that exits fails the test.
func TestAllDisksPause(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		cfg          Config
		pause, lease time.Duration
	}{
		"wal":                             {Config{}, maxDiskPause, defaultLease},
		"bolt":                            {Config{Tune: onBolt}, maxDiskPause, defaultLease}, // only the leader's disk appears to hang
		"longer than a proposal may take": {Config{}, 18 * time.Second, longLease},
	} {
		t.Run(name, func(t *testing.T) {
			forSeeds(t, tc.cfg, func(t *testing.T, c *Cluster, _ uint64) {
				u := startUsersWithLease(t, c, tc.lease)
				for _, n := range c.Nodes {
					n.PauseDisk(tc.pause)
				}
				u.expectProgress(tc.pause + 1500*time.Millisecond)
				c.WaitReady()
			})
		})
	}
}

func TestLeaderWithHungDiskStepsDown(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]Config{
		"wal": {}, "bolt": {Tune: onBolt}, "handovers turned off": withoutHandover,
		"long heartbeat timeout": {Tune: func(c *node.Config) { c.Cluster.HeartbeatTimeout = 3 * time.Second }},
	} {
		t.Run(name, func(t *testing.T) {
			forSeeds(t, cfg, func(t *testing.T, c *Cluster, _ uint64) {
				u, old := startUsers(t, c), c.Leader()
				old.PauseDisk(defaultLease + time.Second)
				u.expectProgress(4 * time.Second)
				if s := old.Status(); s.Role != cluster.RoleFollower || s.LeaderID == old.ID {
					t.Errorf("the hung node is a %s and names the leader %q", s.Role, s.LeaderID)
				}
				expectServed(t, old, "/readyz?verbose", "check its disk")
				if !strings.Contains(old.Log(), "check its disk") {
					t.Error("the hung node has not logged the cause")
				}
				check(t, old.Parts().Cluster.Liveness())
				c.WaitReady()
				c.Transfer(old)
			})
		})
	}
}

func TestSlowDisksReplaceAHungOne(t *testing.T) {
	t.Parallel()
	runTrio(t, "one slow follower", func(t *testing.T, c trio) {
		const fsync = 600 * time.Millisecond
		lightLoad(t, c.Cluster)
		c.a.SetDiskLatency(fsync)
		time.Sleep(2 * time.Second)
		began := time.Now()
		c.leader.PauseDisk(Patience)
		c.WaitLeader(c.leader)
		elapsed(t, "a new leader", began, 0, 3*time.Second+10*fsync)
	})
}

// More than cluster.InFlight entries are committed while the node's join request is on its way.
func TestReplacementIsPromotedUnderLoad(t *testing.T) {
	t.Parallel()
	for name, handicap := range map[string]func(*Cluster, *Node){
		"distant": func(c *Cluster, far *Node) {
			for _, n := range c.Others(far) {
				setRoundTrip(c, n.Host, far.Host, 70*time.Millisecond)
			}
		},
		"slow disk": func(_ *Cluster, n *Node) { n.SetDiskLatency(250 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{TLS: true, Tune: distantSites}, func(t *testing.T, c *Cluster) {
				n := c.Others(c.Leader())[0]
				n.Kill()
				n.WipeDisk()
				handicap(c, n)
				loadtest.Loop{}.Start(t, c.Client())
				n.Start()
				for began := time.Now(); n.Parts().Cluster.Ready() != nil; time.Sleep(Prompt) {
					if time.Since(began) > 8*time.Second {
						t.Fatalf("the voters are still %s", c.Voters())
					}
				}
			})
		})
	}
}

// The leader's heartbeats pass, but neither its entries nor its TLS handshakes. The seed shifts the fault against the
// renewals and the steps of the join.
func TestStuckLeaderStepsDown(t *testing.T) {
	t.Parallel()
	dropLargePackets := func(c *Cluster) { c.Net.DropLarger(c.WaitLeader().Host, memnet.Any, 1400) }
	t.Run("five nodes, one rejoining", func(t *testing.T) {
		forSeeds(t, Config{Nodes: 5}, func(t *testing.T, c *Cluster, seed uint64) {
			u, shift := startUsers(t, c), time.Duration(seed%12)
			time.Sleep(time.Second + shift*410*time.Millisecond)
			n := c.Others(c.Leader())[seed%4]
			n.Kill()
			n.WipeDisk()
			n.Start()
			time.Sleep((150 + shift*12) * time.Millisecond)
			dropLargePackets(c)
			u.expectProgress(maxGap)
		})
	})
	for _, nodes := range []int{3, 5} {
		if testing.Short() && nodes == 5 {
			continue
		}
		t.Run(fmt.Sprint(nodes, " nodes in three regions"), func(t *testing.T) {
			forSeeds(t, Config{Nodes: nodes, TLS: true, Tune: distantSites}, func(t *testing.T, c *Cluster, seed uint64) {
				spreadOverRegions(c)
				u := startUsers(t, c)
				time.Sleep(time.Second + time.Duration(seed%12)*410*time.Millisecond)
				dropLargePackets(c)
				u.expectProgress(maxGap + time.Second) // the followers wait that much longer for a heartbeat
			})
		})
	}
}
