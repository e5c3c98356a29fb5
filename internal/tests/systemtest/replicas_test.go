package systemtest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	reportLimit       = 3 * time.Minute // the manual's promise
	snapshotInstalled = "installed the leader's snapshot"
)

// awaitGroups waits until all running nodes report these groups.
func awaitGroups(t *testing.T, c *Cluster, want string) {
	t.Helper()
	Within(t, reportLimit, func() error {
		for _, n := range c.Running() {
			if got := n.Parts().Replicas().Groups; got != want {
				return fmt.Errorf("%s reports the groups %q, want %q", n.ID, got, want)
			}
		}
		return nil
	})
}

// holdUnrenewed acquires the key "held" for an hour, and waits until the running nodes have applied that.
func holdUnrenewed(t *testing.T, c *Cluster) {
	t.Helper()
	_, err := c.Client().Acquire(t.Context(), "held", client.WithLease(time.Hour), client.WithoutRenewal())
	check(t, err)
	for _, n := range c.Running() {
		c.WaitApplied(n)
	}
}

// shortLog makes a node that misses the entries of fillLog need the leader's snapshot.
func shortLog(cfg *node.Config) {
	cfg.Cluster.LogStore = "bolt" // it drops compacted entries at once
	cfg.Cluster.SnapshotInterval, cfg.Cluster.SnapshotThreshold, cfg.Cluster.TrailingLogs = time.Second, 32, 64
}

func fillLog(leader *Node) {
	conn := leader.Dial()
	for range 100 {
		release(conn, "filler", conn.Lock("filler", 10))
	}
}

func TestDamagedTableIsReported(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		idle   bool
		damage func(*Node)
	}{
		"key":      {damage: func(n *Node) { n.DamageKey("held") }},
		"token":    {damage: func(n *Node) { n.DamageGrant("held", "token", 0) }},
		"deadline": {damage: func(n *Node) { n.DamageGrant("held", "deadline", 30) }},
		"clock":    {damage: func(n *Node) { n.DamageState("clock", 50) }},
		"counter":  {idle: true, damage: func(n *Node) { n.DamageState("lastToken", 3) }},
	} {
		for victim, groups := range []string{"n1 | n2, n3", "n1, n3 | n2"} {
			t.Run(fmt.Sprint(name, " of n", victim+1), func(t *testing.T) {
				cfg := Config{}
				if !testing.Short() {
					cfg.Tune = func(c *node.Config) { c.SamplePeriod = 0 }
				}
				Run(t, cfg, func(t *testing.T, c *Cluster) {
					c.Transfer(c.Nodes[0])
					if !tc.idle {
						holdUnrenewed(t, c)
					}
					c.WaitAgreement()
					before := c.Leader().Status()

					tc.damage(c.Nodes[victim])
					damaged := time.Now()
					awaitGroups(t, c, groups)
					t.Log("reported after", time.Since(damaged))
					if victim > 0 {
						awaitOutvoted(t, c.Nodes[victim])
						time.Sleep(time.Minute) // the report outlasts the node
					}
					for _, n := range c.Running() {
						checkDifferenceIsShown(t, n, groups, damaged)
					}

					after := c.WaitReady().Status()
					if after.Term != before.Term || (tc.idle && after.LastIndex != before.LastIndex) {
						t.Errorf("the leader has gone from %+v to %+v", before, after)
					}
				})
			})
		}
	}
}

// checkDifferenceIsShown looks at the status, the page, the metrics and the log. n1 must be the leader.
func checkDifferenceIsShown(t *testing.T, n *Node, groups string, damaged time.Time) {
	t.Helper()
	var status adminapi.Status
	n.GetJSON("/v1/status", &status)
	if !status.Ready || !problem.Has(status.Problems, problem.ReplicasDiffer) || !strings.Contains(fmt.Sprint(status.Problems), groups) {
		t.Errorf("%s has the status %+v", n.ID, status)
	}
	var overview adminapi.Overview
	n.GetJSON("/v1/overview", &overview)
	if overview.Health.Title != "Replicas differ" {
		t.Errorf("the page of %s says %+v", n.ID, overview.Health)
	}

	agreed := n.Parts().Replicas().LastAgreement
	if agreed.After(damaged) {
		t.Errorf("%s claims an agreement %v after the damage", n.ID, agreed.Sub(damaged))
	}
	_, metrics := n.Get("/metrics")
	for _, line := range []string{"holdfast_replicas_differ 1", fmt.Sprint("holdfast_replicas_agreed_timestamp_seconds ", float64(agreed.Unix()))} {
		if !strings.Contains(metrics, "\n"+line+"\n") {
			t.Errorf("%s lacks the metric %s", n.ID, line)
		}
	}

	logged := fmt.Sprintf(`replicas differ.*groups="%s" index=\d+ leader=n1 last_agreement=%s`, regexp.QuoteMeta(groups), agreed.UTC().Format(time.RFC3339))
	if !regexp.MustCompile(logged).MatchString(n.Log()) {
		t.Errorf("%s has not logged %s", n.ID, logged)
	}
}

// A slow follower applies batches of entries that the others apply one by one, and is never at their index.
func TestBusyReplicasAreCompared(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.Others(c.Leader())[0].SetDiskLatency(170 * time.Millisecond)
		callers := loadtest.Loop{Period: Prompt}.Start(t, c.Client())
		c.WaitAgreement()
		callers.Stop()
		c.CheckReplicas()
	})
}

// The others still have samples from before the damage, which the states of a replay would match.
func TestReplayProvesNoAgreement(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: func(c *node.Config) { c.SamplePeriod = 20 * time.Second }}, func(t *testing.T, c *Cluster) {
		c.Transfer(c.Nodes[0])
		holdUnrenewed(t, c)
		c.WaitAgreement()
		c.Nodes[0].DamageKey("held")
		awaitGroups(t, c, "n1 | n2, n3")

		n := c.Nodes[2]
		for _, whileStopped := range []func(){func() {}, n.WipeDisk} {
			n.Stop()
			whileStopped()
			n.Start()
			time.Sleep(6 * time.Second) // for a comparison
			if r := n.Parts().Replicas(); !r.LastAgreement.IsZero() {
				t.Errorf("the restarted node reports %+v", r)
			}
		}
		awaitGroups(t, c, "n1 | n2, n3")
	})
}

func TestDifferenceEndsWithMembership(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: ownVersion}, func(t *testing.T, c *Cluster) {
		c.Transfer(c.Nodes[0])
		holdUnrenewed(t, c)
		c.Nodes[2].DamageKey("held")
		awaitGroups(t, c, "n1, n2 | n3")

		c.Isolate(c.Nodes[2])
		time.Sleep(20 * time.Second)
		awaitGroups(t, c, "n1, n2 | n3")

		c.Net.Heal()
		check(t, c.WaitReady().Change("/v1/members/remove", adminapi.Change{Node: "n3"}))
		awaitGroups(t, c, "")
	})
}

// A damaged leader's snapshot leaves the only intact node in the minority, so that it stops. The logs must show the
// snapshot, and a recovery from that node must have the lock.
func TestDamagedMajority(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: shortLog}, func(t *testing.T, c *Cluster) {
		leader, receiver, intact := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		c.Transfer(leader)
		holdUnrenewed(t, c)
		receiver.Stop()
		leader.DamageKey("held")
		fillLog(leader)
		awaitGroups(t, c, "n1 | n3; not compared: n2")

		time.Sleep(2 * time.Second) // for the snapshots
		intact.Stop()
		intact.Start() // from its own snapshot
		c.Transfer(leader)
		receiver.Start()
		awaitGroups(t, c, "n1, n2 | n3")
		for _, n := range c.Nodes {
			if logged := strings.Contains(n.Log(), snapshotInstalled); logged != (n == receiver) {
				t.Errorf("%s has logged the installation of a snapshot: %t", n.ID, logged)
			}
		}

		awaitOutvoted(t, intact)
		receiver.Stop()
		leader.Stop()
		intact.Recover()
		intact.Start()
		for _, n := range c.Others(intact) {
			n.WipeDisk()
			n.Start()
		}
		c.WaitReady()
		c.WaitAgreement()
		for _, n := range c.Nodes {
			if _, found := n.Parts().Cluster.Table().Lookup("held"); !found {
				t.Errorf("%s lacks the lock", n.ID)
			}
		}
	})
}
