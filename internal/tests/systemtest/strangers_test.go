package systemtest

import (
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
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// forgetOrigin leaves stopped nodes as release 0.8 would have.
func forgetOrigin(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		check(t, os.Remove(filepath.Join(n.DataDir(), "origin.json")))
	}
}

// withStoppedProduction runs a test on a new and on an upgraded cluster, whose nodes have granted "job" and are down.
func withStoppedProduction(t *testing.T, test func(t *testing.T, c *Cluster, token uint64)) {
	for _, upgraded := range []bool{false, true} {
		t.Run(fmt.Sprint("upgraded=", upgraded), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				token := loseQuorum(c)
				if upgraded {
					forgetOrigin(t, c.Nodes...)
				}
				test(t, c, token)
			})
		})
	}
}

// startOnVolume starts nodes with the named data directory, or with their first one if the name is empty.
func startOnVolume(volume string, nodes ...*Node) {
	for _, n := range nodes {
		if n.Running() {
			n.Kill()
		}
	}
	for _, n := range nodes {
		n.Config.Cluster.DataDir = filepath.Join(filepath.Dir(n.DataDir()), n.ID+volume)
		n.Start()
	}
}

func callNoneOutdated(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if log := n.Log(); strings.Contains(log, "outdated") || strings.Contains(log, "empty data directory") {
			t.Errorf("%s has advised giving up data", n.ID)
		}
	}
}

func refusesClientsOfBoth(t *testing.T, c *Cluster, own, stranger *Node) {
	t.Helper()
	cl, err := client.Open(t.Context(), []string{own.Client, stranger.Client}, c.Options()...)
	if err == nil {
		cl.Close()
	}
	if !errors.Is(err, client.ErrWrongCluster) {
		t.Errorf("a client of %s and %s: %v", own.ID, stranger.ID, err)
	}
}

func TestProductionIgnoresANodeThatWasStartedAlone(t *testing.T) {
	t.Parallel()
	withStoppedProduction(t, func(t *testing.T, c *Cluster, token uint64) {
		spare := c.Neighbor(Config{Name: "spare", Nodes: 4, Stopped: true, Tune: func(cfg *node.Config) { cfg.Cluster.ClusterName = c.Name }})
		n4 := spare.Nodes[3]
		n4.Config.Cluster.Peers = n4.Config.Cluster.Peers[3:]
		n4.Start()
		spare.WaitReady()
		n4.Stop()

		peers := slices.Concat(c.Nodes[0].Config.Cluster.Peers, n4.Config.Cluster.Peers)
		n4.Config.Cluster.Peers = peers
		n4.Start()
		spare.WaitReady()
		for _, n := range c.Nodes {
			n.Config.Cluster.Peers = peers
			n.Start()
			reports(t, n, problem.SecondCluster)
			refusesClientsOfBoth(t, c, n, n4) // even without a quorum
			time.Sleep(2 * time.Second)
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
		callNoneOutdated(t, append(c.Running(), n4)...)
	})
}

// startAlone makes a node a cluster of one on a new volume, and kills it after use. It then has its former peer list again.
func startAlone(t *testing.T, n *Node, use func()) {
	t.Helper()
	peers := n.Config.Cluster.Peers
	n.Config.Cluster.Peers = []cluster.Peer{{ID: n.ID, Addr: n.Peer}}
	startOnVolume("-alone", n)
	Eventually(t, n.Parts().Cluster.Ready)
	use()
	n.Kill()
	n.Config.Cluster.Peers = peers
}

func TestReplacementThatWasStartedAloneGivesWay(t *testing.T) {
	t.Parallel()
	for _, latency := range []time.Duration{0, 100 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				n, production := c.Nodes[2], c.Nodes[:2]
				c.Leader().Dial().Lock("job", 250)
				c.Isolate(n)
				startAlone(t, n, func() {
					n.Dial().Lock("trial", 1)
					time.Sleep(2 * time.Second) // until it has expired
				})
				c.Net.Heal()
				c.WaitReady()

				for _, peer := range production {
					c.Net.SetLatency(n.Host, peer.Host, latency)
				}
				n.Start()
				onlyLeads(t, c, production...)
				reports(t, n, problem.Outdated)
				servesWithOneHolder(t, c)

				c.Net.Heal()
				startOnVolume("-empty", n)
				reports(t, c.WaitReady())
			})
		})
	}
}

// The mirror case: the single node is production, and the larger cluster is empty. The grant is only in the log, so the
// node starts with an empty lock table.
func TestSingleProductionNodeIgnoresEmptyOnes(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[2]
		c.Isolate(n)
		var token uint64
		startAlone(t, n, func() { token = n.Dial().Lock("job", 250) })
		c.Net.Heal()
		c.WaitReady()

		n.SetDiskLatency(50 * time.Millisecond) // its peers answer before the replay begins
		n.Start()
		Eventually(t, n.Parts().Cluster.Ready)
		heldBy(t, n.Dial(), "job", token)
		reports(t, n, problem.SecondCluster)
		refusesClientsOfBoth(t, c, n, c.Nodes[0])
		callNoneOutdated(t, c.Nodes...)
	})
}

func TestVolumesReturnOneByOne(t *testing.T) {
	t.Parallel()
	withStoppedProduction(t, func(t *testing.T, c *Cluster, token uint64) {
		startOnVolume("-missing", c.Nodes...)
		c.WaitReady()
		startOnVolume("", c.Nodes[0])
		reports(t, c.Nodes[0], problem.SecondCluster)
		reports(t, c.Nodes[1], problem.OtherCluster)
		callNoneOutdated(t, c.Nodes...)
		refusesClientsOfBoth(t, c, c.Nodes[0], c.Nodes[1])

		startOnVolume("", c.Nodes[1])
		time.Sleep(8 * time.Second) // until the last empty node knows that its cluster is not just in an election
		heldBy(t, c.WaitLeader(c.Nodes[2]).Dial(), "job", token)
		callNoneOutdated(t, c.Nodes[:2]...)

		startOnVolume("", c.Nodes[2])
		heldBy(t, c.WaitReady().Dial(), "job", token)
		for _, n := range c.Nodes {
			reports(t, n)
		}
	})
}

// The other installation has the same names, and its follower n3 answers at the address of production's.
func TestProductionIgnoresAnotherInstallation(t *testing.T) {
	t.Parallel()
	withStoppedProduction(t, func(t *testing.T, c *Cluster, token uint64) {
		other := c.Neighbor(Config{Name: "other", Tune: func(cfg *node.Config) { cfg.Cluster.ClusterName = c.Name }})
		stranger := other.Nodes[2]
		peers := slices.Clone(c.Nodes[0].Config.Cluster.Peers)
		peers[2].Addr = stranger.Peer
		stranger.Stop()
		stranger.Config.Cluster.Peers = peers
		stranger.Start()
		other.WaitReady()

		for _, n := range c.Nodes[:2] {
			n.Config.Cluster.Peers = peers
			n.Start()
			reports(t, n, problem.SecondCluster)
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
		stranger.Kill()
		reports(t, c.Nodes[0])
		callNoneOutdated(t, append(c.Running(), stranger)...)
	})
}

// rebuild forms a new cluster on another volume, and restores a backup of the running one.
func rebuild(t *testing.T, c *Cluster, volume string) {
	t.Helper()
	_, archive := c.WaitReady().Get("/v1/snapshot")
	startOnVolume(volume, c.Nodes...)
	c.WaitReady()
	time.Sleep(2 * time.Second) // past the followers' first regular probes
	restore(t, c.WaitReady(), archive)
}

func restore(t *testing.T, leader *Node, archive string) {
	t.Helper()
	manifest, table, err := backup.Read(strings.NewReader(archive))
	check(t, err)
	_, err = leader.Parts().Cluster.Restore(t.Context(), manifest, table, nil)
	check(t, err)
}

// Only the leader sees a backup, and it is lost right after the restore. The old node is two generations behind.
func TestOldNodeGivesWayToARestoredCluster(t *testing.T) {
	t.Parallel()
	withStoppedProduction(t, func(t *testing.T, c *Cluster, _ uint64) {
		startOnVolume("", c.Nodes...)
		rebuild(t, c, "-second")
		rebuild(t, c, "-third")
		old := c.Leader()
		old.Kill()
		startOnVolume("-third", c.Others(old)...)
		c.WaitReady()

		startOnVolume("", old)
		reports(t, old, problem.Outdated)
		if role := old.Status().Role; role != cluster.RoleSuperseded {
			t.Errorf("the old node is %s", role)
		}
		servesWithOneHolder(t, c)
	})
}

func TestNodeGivesWayToAClusterOfUnknownOrigin(t *testing.T) {
	t.Parallel()
	withStoppedProduction(t, func(t *testing.T, c *Cluster, _ uint64) {
		survivor := c.Nodes[0]
		survivor.Recover()
		forgetOrigin(t, survivor)
		survivor.Start()
		c.WaitReady()
		for _, old := range c.Nodes[1:] {
			old.Start()
			reports(t, old, problem.Outdated)
			first, _, _ := strings.Cut(old.Status().Problems[0].Text, ";")
			if strings.Contains(first, "empty") || !strings.Contains(first, "holdfast locks") {
				t.Errorf("the first advice is %q", first)
			}
		}
		servesWithOneHolder(t, c)
	})
}

func TestPeersRepairTheOrigin(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		for _, text := range []string{"", `{"origin": {"rec`, `{"incarnation": "0123", "origin": {"partial": true}}`} {
			n.Stop()
			file := filepath.Join(n.DataDir(), "origin.json")
			want, err := os.ReadFile(file)
			check(t, err)
			check(t, os.WriteFile(file, []byte(text), 0o600))
			n.Start()
			c.WaitReady()
			time.Sleep(Prompt)
			if got, _ := os.ReadFile(file); string(got) != string(want) {
				t.Errorf("%q has become %q, want %q", text, got, want)
			}
		}
	})
}

func TestStoredOriginsAreRead(t *testing.T) {
	t.Parallel()
	const ancestor, source = "fac5d5c645d2cb7e6138276b53d08661", "c1801483e3392f84480dff5089968f3e"
	Run(t, Config{Nodes: 1, Name: "holdfast"}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		descendsFrom := func(want string) {
			t.Helper()
			if got := n.Status().Origin; !got.Complete() || got.Ancestors != want {
				t.Errorf("got %+v, want the ancestors %s", got, want)
			}
		}

		archive, err := os.ReadFile("testdata/origin/backup.tar")
		check(t, err)
		restore(t, n, string(archive))
		descendsFrom(source + " " + ancestor)

		stored, err := os.ReadFile("testdata/origin/origin.json")
		check(t, err)
		own := strings.Replace(string(stored), "a8947490eb06890e", n.Status().Incarnation, 1)
		n.Stop()
		check(t, os.WriteFile(filepath.Join(n.DataDir(), "origin.json"), []byte(own), 0o600))
		n.Start()
		descendsFrom(ancestor)
	})
}
