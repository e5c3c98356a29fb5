package systemtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// loseQuorum grants "job", kills all nodes and returns the token.
func loseQuorum(c *Cluster) uint64 {
	token := c.Leader().Dial().Lock("job", 250)
	for _, n := range c.Nodes {
		c.WaitApplied(n)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	return token
}

// onlyLeads checks for 15 s that no node serves clients but the given ones.
func onlyLeads(t *testing.T, c *Cluster, allowed ...*Node) {
	t.Helper()
	for range 1500 {
		for _, n := range c.Running() {
			if n.Parts().Cluster.Leading() && !slices.Contains(allowed, n) {
				t.Fatalf("%s serves clients", n.ID)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// reports waits until the node has problems of exactly these kinds.
func reports(t *testing.T, n *Node, want ...problem.Kind) {
	t.Helper()
	Eventually(t, func() error {
		var kinds []problem.Kind
		for _, p := range n.Status().Problems {
			kinds = append(kinds, p.Kind)
		}
		if !slices.Equal(slices.Compact(kinds), want) {
			return fmt.Errorf("%s reports %v, want %v", n.ID, n.Status().Problems, want)
		}
		return nil
	})
}

// servesWithOneHolder checks that a new client that lists all nodes gets a free key, and not "job".
func servesWithOneHolder(t *testing.T, c *Cluster) {
	t.Helper()
	cl := c.Client()
	defer cl.Close()
	check(t, cl.Do(t.Context(), "free", func(context.Context) error { return nil }))
	if _, err := cl.Acquire(t.Context(), "job", client.WithWait(0)); !errors.Is(err, client.ErrTimeout) {
		t.Fatalf("acquire the held key: %v", err)
	}
}

func startEmpty(n *Node) {
	n.WipeDisk()
	n.Start()
}

func TestOldNodesGiveWay(t *testing.T) {
	t.Parallel()
	for _, cfg := range []struct {
		nodes, old int
		tls        bool
	}{{3, 1, false}, {3, 2, false}, {3, 2, true}, {5, 4, false}} {
		t.Run(fmt.Sprintf("%+v", cfg), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: cfg.nodes, TLS: cfg.tls}, func(t *testing.T, c *Cluster) {
				loseQuorum(c)
				survivor, old := c.Nodes[0], c.Nodes[1:1+cfg.old]
				survivor.Recover()
				survivor.Start()
				c.WaitReady()

				for _, n := range old {
					n.Start()
				}
				time.Sleep(Prompt)
				servesWithOneHolder(t, c)
				onlyLeads(t, c, survivor)
				for _, n := range append(slices.Clone(old), survivor) {
					reports(t, n, problem.Outdated)
				}

				// The old nodes must not take over while the new cluster is down, not even after their own restart.
				survivor.Kill()
				onlyLeads(t, c)
				for _, n := range old {
					n.Kill()
					n.Start()
				}
				onlyLeads(t, c)
				survivor.Start()

				for _, n := range old {
					n.Kill()
					startEmpty(n)
				}
				reports(t, c.WaitReady())
				servesWithOneHolder(t, c)
			})
		})
	}
}

// Another old node boots while the new cluster is down, and so cannot find it. It must get no quorum.
func TestSupersededNodeDoesNotVote(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		loseQuorum(c)
		survivor := c.Nodes[0]
		survivor.Recover()
		survivor.Start()
		c.WaitReady()
		c.Nodes[2].Start()
		reports(t, c.Nodes[2], problem.Outdated)

		survivor.Kill()
		c.Nodes[1].Start()
		for range 150 {
			if leader := c.Nodes[1].Status().LeaderID; leader != "" {
				t.Fatalf("the old cluster has elected %s", leader)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// The operator has missed a node that still runs, and a client has kept its session there.
func TestRunningOldNodeGivesWay(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.Transfer(c.Nodes[1])
		cl := c.Client()
		time.Sleep(5 * time.Second)
		c.Nodes[0].Kill()
		c.Nodes[1].Kill()
		time.Sleep(time.Second)
		c.Nodes[0].Recover()
		c.Nodes[0].Start()
		onlyLeads(t, c, c.Nodes[0])
		reports(t, c.Nodes[2], problem.Outdated)
		check(t, cl.Do(t.Context(), "free", func(context.Context) error { return nil }))
	})
}

// The new cluster has replaced the lost nodes at other addresses, so it proves nothing about the old one's cluster.
func TestUnlistedOldNodeLeavesTheClients(t *testing.T) {
	t.Parallel()
	Run(t, Config{TLS: true}, func(t *testing.T, c *Cluster) {
		loseQuorum(c)
		survivor, old := c.Nodes[0], c.Nodes[2]
		survivor.Config.Cluster.Peers = slices.Clone(survivor.Config.Cluster.Peers)
		survivor.Config.Cluster.Peers[1].Addr = "new2:7421"
		survivor.Config.Cluster.Peers[2].Addr = "new3:7421"
		survivor.Recover()
		survivor.Start()
		c.WaitReady()
		old.Start()
		reports(t, old, problem.OtherCluster)
		servesWithOneHolder(t, c)

		// Nor does it keep that cluster from forming a quorum, because the address may have been reused.
		c.Nodes[1].Start()
		Eventually(t, old.Parts().Cluster.Ready)
	})
}

func TestRecoveredNodeGivesWayToItsPeers(t *testing.T) {
	t.Parallel()
	for _, wayBack := range []string{"former directory", "empty directory"} {
		t.Run(wayBack, func(t *testing.T) {
			t.Parallel()
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				n, peers := c.Nodes[0], c.Nodes[1:]
				n.Stop()
				former := n.Recover()
				c.WaitReady().Dial().Lock("job", 250) // which the recovered directory lacks
				for _, peer := range peers {
					c.Net.SetLatency(n.Host, peer.Host, 200*time.Millisecond) // it is elected long before they answer
				}
				n.Start()
				onlyLeads(t, c, peers...)
				c.Net.Heal()
				for _, n := range c.Nodes {
					reports(t, n, problem.SecondCluster)
				}
				servesWithOneHolder(t, c)

				// After a power cut, it boots first.
				for _, n := range c.Nodes {
					n.Kill()
				}
				n.Start()
				onlyLeads(t, c)
				for _, peer := range peers {
					peer.Start()
				}
				onlyLeads(t, c, peers...)
				servesWithOneHolder(t, c)

				n.Stop()
				if wayBack == "former directory" {
					n.Config.Cluster.DataDir = former
					n.Start()
				} else {
					startEmpty(n)
				}
				reports(t, c.WaitReady())
				servesWithOneHolder(t, c)
			})
		})
	}
}

func TestTwoRecoveredSurvivors(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, time.Millisecond, 5 * time.Millisecond, 20 * time.Millisecond, time.Second, 5 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				loseQuorum(c)
				c.Net.Isolate(c.Nodes[2].Host) // so that each round of probes is long
				first, second := c.Nodes[0], c.Nodes[1]
				first.Recover()
				second.Recover()
				first.Start()
				time.Sleep(delay)
				second.Start()
				time.Sleep(5 * time.Second)
				if first.Status().Role == cluster.RoleLeader {
					first, second = second, first
				}
				onlyLeads(t, c, second)
				reports(t, first, problem.SecondCluster)

				// The operator keeps the node that gave way.
				first.Stop()
				second.Stop()
				check(t, os.Remove(filepath.Join(first.DataDir(), "SUPERSEDED")))
				first.Start()
				c.WaitReady()
				startEmpty(second)
				c.WaitReady()
				servesWithOneHolder(t, c)
			})
		})
	}
}

// A recovered node that was cut off has begun to serve. Neither cluster may stop the other.
func TestServingClustersOnlyReportEachOther(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		n.Stop()
		leader := c.WaitReady()
		c.Isolate(n)
		n.Recover()
		n.Start()
		time.Sleep(5 * time.Second)
		c.Net.Heal()
		for _, n := range c.Nodes {
			reports(t, n, problem.SecondCluster)
		}

		// An election is no outage.
		c.Isolate(leader)
		time.Sleep(2 * time.Second)
		c.Net.Heal()
		time.Sleep(15 * time.Second)
		for _, n := range c.Nodes {
			check(t, n.Parts().Cluster.Ready())
		}
		cl, err := client.Open(t.Context(), c.Endpoints(), c.Options()...)
		if err == nil {
			cl.Close()
		}
		if !errors.Is(err, client.ErrWrongCluster) {
			t.Errorf("a client of both clusters: %v", err)
		}
	})
}

// A follower that restarts hears of the other cluster before it hears from its own leader.
func TestRestartedFollowerStaysWithItsLeader(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 5}, func(t *testing.T, c *Cluster) {
		duplicate, follower := c.Nodes[0], c.Nodes[1]
		c.Transfer(c.Nodes[4])
		duplicate.Stop()
		c.Isolate(duplicate)
		duplicate.Recover()
		duplicate.Start()
		time.Sleep(5 * time.Second)
		c.Net.Heal()

		follower.Kill()
		c.Net.RefuseDials(c.Nodes[4].Host, follower.Host)
		c.Net.SetLatency(c.Nodes[4].Host, follower.Host, 50*time.Millisecond) // the first ping takes longer than a probe
		follower.Start()
		time.Sleep(3 * time.Second)
		c.Net.Heal()
		Eventually(t, follower.Parts().Cluster.Ready)
	})
}

// A node of the new cluster is started with its old data again, as configuration management might.
func TestOldDataRevivesNoSupersededNode(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]func(c *Cluster){
		"while the new cluster answers": func(*Cluster) {},
		"later": func(c *Cluster) {
			time.Sleep(time.Minute)
			c.Nodes[1].Kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				loseQuorum(c)
				n := c.Nodes[0]
				former := n.Recover()
				n.Start()
				startEmpty(c.Nodes[1])
				c.WaitReady()
				c.Transfer(c.Nodes[0])
				c.Nodes[2].Start()
				reports(t, c.Nodes[2], problem.Outdated)

				before(c)
				n.Kill()
				time.Sleep(time.Second)
				n.Config.Cluster.DataDir = former
				n.Start()
				onlyLeads(t, c)
			})
		})
	}
}

// A peer's address leads to another cluster only for a moment, as with a stale DNS record.
func TestSupersededNodesResume(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		loseQuorum(c)
		n := c.Nodes[0]
		former := n.Recover()
		n.Start()
		c.WaitReady()
		for _, old := range c.Nodes[1:] {
			old.Start()
			reports(t, old, problem.Outdated)
		}

		n.Stop()
		n.Config.Cluster.DataDir = former
		n.Start()
		reports(t, c.WaitReady())
		n.Kill()
		c.Nodes[1].Kill()
		c.Nodes[1].Start() // the marker is gone too
		c.WaitReady()
		servesWithOneHolder(t, c)
	})
}

// The search for other clusters must not prolong an outage by much while a machine is off.
func TestSilentPeerBarelyDelaysTheFirstLeader(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.Nodes[2].PowerOff()
		for _, n := range c.Nodes[:2] {
			n.Kill()
			n.Start()
		}
		Eventually(t, func() error {
			if !slices.ContainsFunc(c.Running(), func(n *Node) bool { return n.Status().LeaderID != "" }) {
				return errors.New("no node is elected")
			}
			return nil
		})
		elected := time.Now()
		c.WaitLeader()
		elapsed(t, "the takeover", elected, 0, heartbeatTimeout+Prompt)
	})
}

// With a long heartbeat timeout, an ordinary failover takes as long as an outage with the default one.
func TestLongElectionIsNoOutage(t *testing.T) {
	t.Parallel()
	slow := func(cfg *node.Config) { cfg.Cluster.HeartbeatTimeout = 6 * time.Second }
	Run(t, Config{Tune: slow}, func(t *testing.T, c *Cluster) {
		c.Leader().PowerOff()
		Eventually(t, func() error {
			if !slices.ContainsFunc(c.Running(), func(n *Node) bool { return n.Status().LeaderID == n.ID }) {
				return errors.New("no node is elected")
			}
			return nil
		})
		elected := time.Now()
		c.WaitLeader()
		elapsed(t, "the takeover", elected, 0, heartbeatTimeout)
	})
}

func TestStoredMarkerKeepsANodeOut(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[1]
		n.Stop()
		check(t, os.CopyFS(n.DataDir(), os.DirFS("testdata/superseded")))
		n.Start()
		time.Sleep(5 * time.Second)
		s := n.Status()
		if s.Role != cluster.RoleSuperseded || !strings.Contains(s.Problems[0].Text, "n1 at 10.0.0.1:7421 belonged to cluster ID 5c1f") {
			t.Errorf("the node is %s with %v", s.Role, s.Problems)
		}
	})
}
