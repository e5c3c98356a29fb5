package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// noQuorumLine is what the check quorum rule logs.
const noQuorumLine = "no quorum answers this leader"

// writeDelay is enough for a busy leader to begin a write.
const writeDelay = 50 * time.Millisecond

// storesThatBlockRaft are the settings with which a paused disk blocks Raft's main loop, and so its check of the leader lease.
var storesThatBlockRaft = map[string]func(*node.Config){
	"bolt": onBolt,
	"wal":  func(c *node.Config) { c.FrontEnd.MaxEntriesInflight = 2 },
}

func withHeartbeatTimeout(timeout time.Duration, tune func(*node.Config)) Config {
	return Config{Tune: func(c *node.Config) {
		tune(c)
		c.Cluster.HeartbeatTimeout = timeout
		c.Cluster.ElectionTimeout = timeout
		c.Cluster.LeaderLeaseTimeout = timeout
		c.Cluster.CommitTimeout = min(c.Cluster.CommitTimeout, timeout)
	}}
}

// checkJobsOfIsolatedLeader takes the disk and the peers from a leader that its clients still reach. They were given only its
// address, so they do not look for another leader while it answers their pings.
func checkJobsOfIsolatedLeader(t *testing.T, cfg Config, outage time.Duration, isolate func(*Cluster, *Node)) {
	const jobs = 20
	Run(t, cfg, func(t *testing.T, c *Cluster) {
		leader := c.Leader()
		startStaggeredJobs(t, c, []string{leader.Client}, jobs, promisedLease)
		callers := loadtest.Loop{Period: Prompt}.Start(t, c.Client())
		time.Sleep(time.Second)

		failed := time.Now()
		leader.PauseDisk(outage)
		time.Sleep(writeDelay)
		isolate(c, leader)
		time.Sleep(outage)
		t.Log("longest gap in grants:", callers.LongestGap(failed))
		callers.Stop()
		expectNoRivals(t, c, jobs)
		if lines := strings.Count(leader.Log(), noQuorumLine); lines != 1 {
			t.Errorf("the leader has logged %d times that it has no quorum", lines)
		}

		c.Net.Heal()
		c.WaitReady()
		c.WaitApplied(leader)
	})
}

// The successor's clock starts after one heartbeat timeout, so the old leader must not wait for a second one. The links
// reject, because on silent ones the followers would still count as successors for the stalled rule.
func TestIsolatedLeaderWithALongHeartbeatTimeout(t *testing.T) {
	t.Parallel()
	checkJobsOfIsolatedLeader(t, withHeartbeatTimeout(5*time.Second, onBolt), 20*time.Second, func(c *Cluster, leader *Node) {
		for _, n := range c.Others(leader) {
			c.Net.Reject(leader.Host, n.Host)
			c.Net.Reject(n.Host, leader.Host)
		}
	})
}

// The leader begins a handover because of its disk, and waits for a successor that it no longer reaches.
func TestIsolatedLeaderDuringAHandover(t *testing.T) {
	t.Parallel()
	cfg := Config{Tune: func(c *node.Config) {
		onBolt(c)
		c.Cluster.ElectionTimeout = 5 * time.Second
	}}
	for _, delay := range []time.Duration{2400 * time.Millisecond, 2500 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			checkJobsOfIsolatedLeader(t, cfg, 30*time.Second, func(c *Cluster, leader *Node) {
				time.Sleep(delay)
				for _, n := range c.Others(leader) {
					c.Net.Cut(leader.Host, n.Host)
					c.Net.Cut(n.Host, leader.Host)
				}
			})
		})
	}
}

func TestIsolatedLeaderBehindAOneWayCut(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(c *Cluster, leader, other *Node){
		"requests": func(c *Cluster, leader, other *Node) { c.Net.Cut(leader.Host, other.Host) },
		"answers":  func(c *Cluster, leader, other *Node) { c.Net.Cut(other.Host, leader.Host) },
	} {
		t.Run(name, func(t *testing.T) {
			checkJobsOfIsolatedLeader(t, Config{Tune: onBolt}, 12*time.Second, func(c *Cluster, leader *Node) {
				for _, n := range c.Others(leader) {
					cut(c, leader, n)
				}
			})
		})
	}
}

func TestCheckQuorumSparesALeaderWithAQuorum(t *testing.T) {
	t.Parallel()
	resize := func(t *testing.T, c *Cluster) {
		for _, path := range []string{"/v1/members/remove", "/v1/members/add"} {
			for _, n := range c.Nodes[1:] {
				Eventually(t, func() error { return c.WaitLeader().Change(path, adminapi.Change{Node: n.ID}) })
				time.Sleep(2 * time.Second)
			}
		}
	}

	for name, tc := range map[string]struct {
		nodes   int
		timeout time.Duration
		fault   func(*testing.T, *Cluster)
	}{
		"single voter":                {1, heartbeatTimeout, func(_ *testing.T, c *Cluster) { pauseAllDisks(c, 5*time.Second) }},
		"all disks pause":             {3, heartbeatTimeout, func(_ *testing.T, c *Cluster) { pauseAllDisks(c, 9*time.Second) }},
		"resize":                      {3, heartbeatTimeout, resize},
		"resize with a short timeout": {3, 100 * time.Millisecond, resize},
		"two of five are off": {5, heartbeatTimeout, func(_ *testing.T, c *Cluster) {
			for _, n := range c.Others(c.Leader())[:2] {
				n.PowerOff()
			}
		}},
		"slow elections": {3, heartbeatTimeout, func(_ *testing.T, c *Cluster) {
			for i, n := range c.Nodes {
				n.SetDiskLatency(400 * time.Millisecond)
				setRoundTrip(c, n.Host, c.Nodes[(i+1)%3].Host, 150*time.Millisecond)
			}
			for range 3 {
				time.Sleep(3 * time.Second)
				old := c.WaitLeader()
				old.Kill()
				c.WaitLeader(old)
				time.Sleep(2 * time.Second)
				old.Start()
			}
		}},
		"packet loss": {3, heartbeatTimeout, func(_ *testing.T, c *Cluster) {
			for _, n := range c.Nodes {
				for _, other := range c.Others(n) {
					c.Net.SetLoss(n.Host, other.Host, 0.05)
				}
			}
			time.Sleep(10 * time.Second)
		}},
	} {
		for store, tune := range storesThatBlockRaft {
			t.Run(fmt.Sprint(name, " on ", store), func(t *testing.T) {
				cfg := withHeartbeatTimeout(tc.timeout, tune)
				cfg.Nodes = tc.nodes
				Run(t, cfg, func(t *testing.T, c *Cluster) {
					startStaggeredJobs(t, c, c.Endpoints(), 5, promisedLease)
					tc.fault(t, c)
					time.Sleep(3 * time.Second)
					for _, n := range c.Nodes {
						if strings.Contains(n.Log(), noQuorumLine) {
							t.Errorf("%s has ended its term", n.ID)
						}
					}
				})
			})
		}
	}
}
