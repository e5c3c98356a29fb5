//go:build !race

package systemtest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// These tests change the addresses of members, where the race detector reports a harmless write in raft.

// cloneCluster returns stopped copies of the first nodes of c, at new addresses and with a list of only each other.
func cloneCluster(t *testing.T, c *Cluster, nodes int) *Cluster {
	t.Helper()
	clones := c.Neighbor(Config{Name: "staging", Nodes: nodes, Stopped: true, Tune: func(cfg *node.Config) { cfg.Cluster.ClusterName = c.Name }})

	// Copies from different times could reuse a term for other entries. Their tables would then differ, which stops a clone.
	for _, n := range c.Nodes {
		n.Kill()
	}
	for i, clone := range clones.Nodes {
		check(t, os.CopyFS(clone.DataDir(), os.DirFS(c.Nodes[i].DataDir())))
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady()
	return clones
}

func TestClonesLeaveTheOriginalAlone(t *testing.T) {
	t.Parallel()
	type sizes struct{ members, listed, started int }
	cases := []sizes{{3, 3, 2}, {3, 2, 2}}
	if !testing.Short() {
		cases = append(cases, sizes{3, 3, 3}, sizes{3, 3, 1}, sizes{5, 3, 3})
	}
	for _, tc := range cases {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: tc.members}, func(t *testing.T, c *Cluster) {
				token := c.Leader().Dial().Lock("job", 250)
				members := c.Leader().Status().Members
				clones := cloneCluster(t, c, tc.listed)
				started := clones.Nodes[:tc.started]

				// In the second round, the clones have committed their own addresses.
				for range 2 {
					for _, clone := range started {
						clone.Start()
					}
					for _, n := range c.Nodes {
						time.Sleep(4 * time.Second)
						n.Stop()
						time.Sleep(2 * time.Second) // while the original is down, a clone could take its place
						n.Start()
						c.WaitReady()
					}
					if tc.started > tc.members/2 {
						clones.WaitReady().Dial().Lock(fmt.Sprint("staging", time.Now().Unix()), 250)
					}
					for _, clone := range started {
						clone.Stop()
					}
				}

				leader := c.WaitReady()
				heldBy(t, leader.Dial(), "job", token)
				if got := leader.Status().Members; !slices.Equal(got, members) {
					t.Errorf("the members have changed from %v to %v", members, got)
				}
				if locks := leader.Locks("").Locks; len(locks) != 1 {
					t.Errorf("the original has the locks %+v", locks)
				}
				for _, n := range c.Nodes {
					if strings.Contains(n.Log(), ".staging") {
						t.Errorf("%s has heard of a clone", n.ID)
					}
				}
			})
		})
	}
}

// A node probes every address in its list, and an outdated entry can lead to a clone with another history of members.
func TestListedCloneStopsNoNode(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		clones := cloneCluster(t, c, 3)
		for _, clone := range clones.Nodes {
			clone.Start()
		}
		time.Sleep(5 * time.Second)
		for i := range 30 { // past the indexes of the clones' changes
			c.Leader().Dial().Lock(fmt.Sprint("job", i), 250)
		}

		n := c.Nodes[0]
		n.Stop()
		n.Config.Cluster.Peers = slices.Clone(n.Config.Cluster.Peers)
		n.Config.Cluster.Peers[2].Addr = clones.Nodes[2].Peer
		n.Start()
		time.Sleep(25 * time.Second)
		if n.Exited() {
			t.Fatal(n.WaitFailure())
		}
		c.WaitReady()
	})
}

// The peer list overrides a stored address only if the two have nothing in common.
func TestMovesWithOutdatedPeerLists(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		token := c.Leader().Dial().Lock("job", 250)
		for i, n := range c.Nodes[1:] {
			n.Stop()
			n.Peer = n.Host + ":7521"
			n.Config.Cluster.Peers = slices.Clone(n.Config.Cluster.Peers) // the others keep their lists
			n.Config.Cluster.Peers[i+1].Addr = n.Peer
			n.Start()
			awaitAddresses(t, c)
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
	})
}

func TestAllAddressesSwap(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		token := c.Leader().Dial().Lock("job", 250)
		var peers []cluster.Peer
		var dirs []string
		for i, n := range c.Nodes {
			n.Kill()
			peers = append(peers, cluster.Peer{ID: n.ID, Addr: c.Nodes[(i+1)%3].Peer})
			dirs = append(dirs, n.DataDir())
		}
		for i, peer := range peers {
			machine := c.Nodes[(i+1)%3]
			machine.ID = peer.ID
			machine.Config.Cluster.NodeID = peer.ID
			machine.Config.Cluster.DataDir = dirs[i]
			machine.Config.Cluster.Peers = peers
			machine.Start()
		}
		awaitAddresses(t, c)
		heldBy(t, c.WaitReady().Dial(), "job", token)
	})
}

// awaitAddresses waits until the cluster has committed each node's current address.
func awaitAddresses(t *testing.T, c *Cluster) {
	t.Helper()
	Eventually(t, func() error {
		for _, n := range c.Nodes {
			for _, m := range n.Status().Members {
				if !slices.ContainsFunc(c.Nodes, func(o *Node) bool { return o.ID == m.NodeID && o.Peer == m.PeerAddr }) {
					return fmt.Errorf("%s has %s at %s", n.ID, m.NodeID, m.PeerAddr)
				}
			}
		}
		return nil
	})
	c.WaitReady()
}

// A rehearsal serves on another machine, even if it has kept some or all of the original's peer list.
func TestRecoveryRehearsal(t *testing.T) {
	t.Parallel()
	for name, list := range map[string]func(own, original []cluster.Peer) []cluster.Peer{
		"only itself":     func(own, _ []cluster.Peer) []cluster.Peer { return own },
		"the other nodes": func(own, original []cluster.Peer) []cluster.Peer { return append(own, original[1:]...) },
		"the same list":   func(_, original []cluster.Peer) []cluster.Peer { return original },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				token := c.Leader().Dial().Lock("job", 250)
				c.WaitApplied(c.Nodes[0])
				rehearsal := cloneCluster(t, c, 1)
				n := rehearsal.Nodes[0]
				n.Config.Cluster.Peers = list(n.Config.Cluster.Peers, c.Nodes[0].Config.Cluster.Peers)
				n.Recover()
				for range 2 {
					n.Start()
					time.Sleep(15 * time.Second)
					heldBy(t, rehearsal.WaitReady().Dial(), "job", token)
					if problems := n.Status().Problems; problem.Has(problems, problem.SecondCluster) {
						t.Errorf("the rehearsal reports %v", problems)
					}
					n.Stop()
				}
				if s := c.WaitReady().Status(); len(s.Problems) > 0 || len(s.Members) != 3 {
					t.Errorf("the original is %+v", s)
				}
			})
		})
	}
}

// A copy in another namespace has the original's peer list, and reaches an original node at a reused IP address.
func TestCopyInAnotherNamespace(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		for _, n := range c.Nodes {
			n.Config.Cluster.PeerNamespace = "production"
		}
		clones := cloneCluster(t, c, 3) // its rolling restart mixes nodes with and without a namespace
		c.Transfer(c.Nodes[0])
		token := c.Leader().Dial().Lock("job", 250)
		term := c.Term()

		victim := c.Nodes[2]
		for _, clone := range clones.Nodes[:2] {
			clone.Config.Cluster.PeerNamespace = "staging"
			clone.Config.Cluster.Peers[2].Addr = victim.Peer
			clone.Start()
		}
		for range 500 {
			if s := victim.Status(); s.Term != term || s.LeaderHTTPAddr != c.Nodes[0].HTTP {
				t.Fatalf("%s is in term %d instead of %d, and redirects to %q", victim.ID, s.Term, term, s.LeaderHTTPAddr)
			}
			time.Sleep(10 * time.Millisecond)
		}
		clones.WaitReady().Dial().Lock("job", 250)
		c.CheckReplicas()

		// A recovery of the copy is related to production, has a leader and lists its nodes.
		recovered := clones.Nodes[0]
		for _, n := range slices.Concat(clones.Running(), c.Nodes) {
			n.Kill()
		}
		peers := slices.Clone(victim.Config.Cluster.Peers)
		peers[0].Addr = recovered.Peer
		recovered.Config.Cluster.Peers = peers
		recovered.Recover()
		recovered.Start()
		clones.WaitReady()
		for _, n := range c.Nodes[1:] {
			n.Config.Cluster.Peers = peers
			n.Start()
		}
		heldBy(t, c.WaitReady().Dial(), "job", token)
		if !strings.Contains(recovered.Log(), `it is in the namespace \"production\"`) {
			t.Error("the log does not name the other namespace")
		}
	})
}
