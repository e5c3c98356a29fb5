package systemtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// In every system test, a node that stops without a call of WaitFailure fails the test.

// manyRounds is long enough for any outvoted node to stop.
const manyRounds = 6 * drift.Interval

// ownVersion gives each node another version, so that none can be outvoted.
func ownVersion(cfg *node.Config) { cfg.Cluster.Version = cfg.Cluster.NodeID }

// awaitOutvoted waits until the node has stopped for its lock table, and has marked its directory.
func awaitOutvoted(t *testing.T, n *Node) {
	t.Helper()
	Within(t, reportLimit, func() error {
		if !n.Exited() {
			return errors.New(n.ID + " still runs")
		}
		return nil
	})
	if err := n.WaitFailure(); !strings.HasPrefix(err.Error(), "lock table diverged: at index ") {
		t.Fatalf("%s has stopped with: %v", n.ID, err)
	}
	_, err := os.Stat(filepath.Join(n.DataDir(), datadir.Diverged))
	check(t, err)
}

func TestDamagedFollowerNeverLeads(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader := c.Nodes[0]
		damaged := c.Nodes[2]
		c.Transfer(leader)
		jobs := startRivalry(t, c, "job")
		c.WaitApplied(damaged)
		damaged.DamageKey("job0")
		awaitOutvoted(t, damaged)

		restarted := damaged.Config
		restarted.Cluster.PeerAddr = damaged.Peer
		_, err := node.Open(restarted)
		if err == nil || !strings.Contains(err.Error(), "n1, n2 share a lock table") || !strings.Contains(err.Error(), `"Replicas differ"`) {
			t.Fatalf("the next start: %v", err)
		}

		leader.Stop()
		leader.Start()
		c.WaitReady()
		time.Sleep(manyRounds)
		jobs.expect(t, 0, 0)
	})
}

func TestDamagedLeaderStopsOnlyAsAFollower(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		damaged := c.Nodes[0]
		c.Transfer(damaged)
		holdUnrenewed(t, c)
		damaged.DamageKey("held")
		time.Sleep(manyRounds)
		if c.Leader() != damaged {
			t.Fatal("the leader has changed")
		}

		c.Transfer(c.Nodes[1])
		time.Sleep(drift.Interval + Prompt)
		if !damaged.Exited() {
			t.Error("the former leader has outlasted a round")
		}
		awaitOutvoted(t, damaged)
	})
}

func TestWhichNodesAreOutvoted(t *testing.T) {
	t.Parallel()
	// Each letter describes a node, and the first node leads. "." is intact, "x" and "y" have different damage, "-" is down,
	// "p" is intact but cut off from the last node, and "v" is intact with another version.
	for nodes, stopping := range map[string]string{
		"x":     "",
		".x":    "",
		"x.":    "",
		"..x":   "n3",
		".xy":   "",
		"x.y":   "",
		".-x":   "",
		"x-.":   "",
		".px":   "",
		".vx":   "",
		"vvx":   "",
		"..xx":  "",
		"...x":  "n4",
		"...xx": "n4 n5",
		"...xy": "n4 n5",
		"x...x": "n5",
		"xx--.": "",
		"..-xx": "",
		"...vx": "n5",
		"..vvx": "",
		"...px": "n5",
	} {
		t.Run(nodes, func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: len(nodes), Stopped: true}, func(t *testing.T, c *Cluster) {
				for i, n := range c.Nodes {
					if nodes[i] == 'v' {
						n.Config.Cluster.Version = "other"
					}
					n.Start()
				}
				c.WaitReady()
				c.Transfer(c.Nodes[0])
				holdUnrenewed(t, c)

				for i, n := range c.Nodes {
					switch nodes[i] {
					case 'x':
						n.DamageKey("held")
					case 'y':
						n.DamageGrant("held", "token", 0)
					case '-':
						n.Kill()
					case 'p':
						c.Net.Partition([]string{n.Host}, []string{c.Nodes[len(nodes)-1].Host})
					}
				}
				time.Sleep(manyRounds)
				for _, n := range c.Nodes {
					if strings.Contains(stopping, n.ID) {
						awaitOutvoted(t, n)
					}
				}
				c.WaitLeader().Dial().Lock("the quorum is left", 10)
			})
		})
	}
}

// The damaged node's own snapshot keeps the damage, and the upgrade gives it a quorum of its version.
func TestDamagedNodeStopsAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: shortLog}, func(t *testing.T, c *Cluster) {
		damaged := c.Nodes[2]
		c.Transfer(c.Nodes[0])
		holdUnrenewed(t, c)
		upgrade := func(n *Node) {
			n.Stop()
			n.Config.Cluster.Version = "next"
			n.Start()
			c.WaitReady()
			c.Transfer(c.Nodes[0])
		}
		upgrade(c.Nodes[0])
		c.WaitApplied(damaged)
		damaged.DamageKey("held")
		fillLog(c.Leader())
		time.Sleep(manyRounds)

		upgrade(damaged)
		time.Sleep(manyRounds)
		upgrade(c.Nodes[1])
		awaitOutvoted(t, damaged)
	})
}

// The tables of intact nodes are equal however they came about: from the log, from a node's own snapshot or from the
// leader's, before or after a restore.
func TestIntactNodesAreNeverOutvoted(t *testing.T) {
	t.Parallel()
	for seed, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: size, Tune: shortLog}, func(t *testing.T, c *Cluster) {
				holdUnrenewed(t, c)
				_, archive := c.Leader().Get("/v1/snapshot")
				faults := []func(n *Node){
					func(n *Node) { n.Kill(); fillLog(c.WaitLeader()); n.Start() },
					func(n *Node) { n.Stop(); n.WipeDisk(); n.Start() },
					func(n *Node) { c.Isolate(n); time.Sleep(2 * drift.Interval); c.Net.Heal() },
					func(n *Node) { n.PauseDisk(2 * drift.Interval) },
					func(n *Node) { c.Transfer(n) },
					func(n *Node) {
						check(t, c.Leader().Change("/v1/members/remove", adminapi.Change{Node: n.ID}))
						time.Sleep(3 * drift.Interval)
						check(t, c.WaitLeader(n).Change("/v1/members/add", adminapi.Change{Node: n.ID, Addr: n.Peer}))
					},
					func(n *Node) {
						url := c.URL(c.Leader().Admin, "/v1/snapshot/restore")
						code, body, err := ReadResponse(c.HTTPClient().Post(url, "application/x-tar", strings.NewReader(archive)))
						if err != nil || code != http.StatusOK {
							t.Fatalf("restore: %d %s %v", code, body, err)
						}
						n.Kill()
						n.Start()
					},
				}

				callers := loadtest.Loop{Period: 10 * Prompt}.Start(t, c.Client())
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				for _, i := range random.Perm(len(faults)) {
					faults[i](c.Nodes[random.IntN(size)])
					time.Sleep(3 * drift.Interval)
					c.WaitReady()
				}
				callers.Stop()
				c.CheckReplicas()
			})
		})
	}
}
