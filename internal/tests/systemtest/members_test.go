package systemtest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// startCheckedJob runs a job on "job" until the test ends, and returns a check that it is neither stopped nor overlapped.
func startCheckedJob(t *testing.T, cl *client.Client, lease time.Duration) (checkRuns func(leader *Node)) {
	signals := make(chan context.Context)
	go cl.Do(t.Context(), "job", func(ctx context.Context) error {
		signals <- ctx
		<-t.Context().Done()
		return nil
	}, client.WithLease(lease))
	signal := <-signals
	return func(leader *Node) {
		t.Helper()
		if signal.Err() != nil {
			t.Fatalf("the job was told to stop: %v", context.Cause(signal))
		}
		heldBy(t, leader.Dial(), "job", client.Token(signal))
	}
}

func TestJobOutlivesItsOnlyEndpoint(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*Node){"kill": (*Node).Kill, "power off": (*Node).PowerOff, "freeze": (*Node).Freeze, "stop": (*Node).Stop} {
		for _, tls := range []bool{false, true} {
			if testing.Short() && tls && name != "power off" {
				continue
			}
			t.Run(fmt.Sprint(name, "/tls=", tls), func(t *testing.T) {
				t.Parallel()
				Run(t, Config{TLS: tls}, func(t *testing.T, c *Cluster) {
					listed := c.Leader()
					checkRuns := startCheckedJob(t, c.ClientOf([]string{listed.Client}), defaultLease)
					fault(listed)
					time.Sleep(3 * defaultLease)
					checkRuns(c.WaitLeader())
				})
			})
		}
	}
}

func TestJobOutlivesAllItsNodes(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		c.Transfer(c.Nodes[2]) // so that no redirect names a new node before the last old one is lost
		checkRuns := startCheckedJob(t, c.ClientOf([]string{c.Nodes[2].Client}), defaultLease)
		successors := c.Neighbor(Config{Name: "new", Stopped: true, Tune: func(cfg *node.Config) { cfg.Cluster.ClusterName = c.Name }})
		peers := slices.Clone(c.Nodes[0].Config.Cluster.Peers)
		for i, next := range successors.Nodes {
			c.Nodes[i].PowerOff()
			c.Nodes[i] = next
			peers[i] = cluster.Peer{ID: next.ID, Addr: next.Peer}
			next.Config.Cluster.Peers = slices.Clone(peers)
			next.Start()
			Eventually(t, func() error {
				return c.WaitLeader().Change("/v1/members/replace", adminapi.Change{Node: next.ID})
			})
			c.WaitReady()
			time.Sleep(2 * defaultLease)
			checkRuns(c.WaitLeader())
		}
	})
}

// As in Kubernetes, the peer list has two nodes that do not exist.
func TestNodesExplainALostQuorum(t *testing.T) {
	t.Parallel()
	threeFounders := func(cfg *node.Config) { cfg.Cluster.Founders = 3 }
	Run(t, Config{Nodes: 5, Stopped: true, Tune: threeFounders}, func(t *testing.T, c *Cluster) {
		explain := func(pattern string) {
			t.Helper()
			time.Sleep(7 * time.Second)
			for _, n := range c.Running() {
				if waiting := n.Status().Waiting; !regexp.MustCompile(pattern).MatchString(waiting) {
					t.Errorf("%s waits for %s", n.ID, waiting)
				}
			}
		}
		startOnVolume("", c.Nodes[:3]...)
		c.WaitReady()

		// The quorum returns with n3, so a recovery would be wrong.
		c.Nodes[2].Kill()
		startOnVolume("-empty", c.Nodes[1])
		explain(`^a leader to be elected; these nodes are unreachable: n3 [^;]*$`)

		startOnVolume("-empty", c.Nodes[2])
		explain(`without their data: n2, n3;.*"Lost quorum" in the manual$`)
	})
}
