package systemtest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	readyDelay = 5 * time.Second
	// stopAttempt is the longest time between two attempts of a node that waits to stop, with a probe that times out.
	stopAttempt = 1500*time.Millisecond + Prompt
	// outageTime is how long such a node waits if there is no quorum to keep.
	outageTime = 5 * time.Second
)

// withReadyDelay runs a test on a cluster whose nodes have passed their ready delay.
func withReadyDelay(t *testing.T, nodes int, test func(*testing.T, *Cluster)) {
	Run(t, Config{Nodes: nodes, Tune: func(c *node.Config) { c.Admin.ReadyDelay = readyDelay }}, func(t *testing.T, c *Cluster) {
		time.Sleep(readyDelay + time.Second)
		test(t, c)
	})
}

// terminate tells the nodes to stop as with --keep-quorum. Each is delivered when it has finished waiting.
func terminate(t *testing.T, nodes ...*Node) <-chan *Node {
	safe := make(chan *Node, len(nodes))
	for _, n := range nodes {
		member := n.Parts().Cluster
		go func() {
			member.AwaitSafeStop(t.Context())
			safe <- n
		}()
	}
	return safe
}

// stopNext stops the next node that finishes waiting, which must happen within limit.
func stopNext(t *testing.T, safe <-chan *Node, limit time.Duration) *Node {
	t.Helper()
	select {
	case n := <-safe:
		n.Stop()
		return n
	case <-time.After(limit):
		t.Fatalf("no node has stopped within %v", limit)
		return nil
	}
}

func wantNoStop(t *testing.T, safe <-chan *Node, d time.Duration) {
	t.Helper()
	select {
	case n := <-safe:
		t.Fatalf("%s stops although the quorum needs it", n.ID)
	case <-time.After(d):
	}
}

func TestHealthyClusterDelaysNoStop(t *testing.T) {
	t.Parallel()
	withReadyDelay(t, 3, func(t *testing.T, c *Cluster) {
		for _, n := range c.Nodes {
			stopNext(t, terminate(t, n), Prompt).Start()
			c.WaitReady()
			time.Sleep(readyDelay + time.Second)
		}
	})
}

// A rollout stops a node while another is down. The callers do not notice.
func TestStopWaitsForMissingVoter(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*Node){"killed": (*Node).Kill, "powered off": (*Node).PowerOff} {
		for _, role := range []string{"leader", "follower"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				t.Parallel()
				withReadyDelay(t, 3, func(t *testing.T, c *Cluster) {
					leader := c.Leader()
					down, stopping := c.Others(leader)[0], c.Others(leader)[1]
					if role == "leader" {
						stopping = leader
					}
					callers, begin := loadtest.Loop{Period: 100 * time.Millisecond}.Start(t, c.Client()), time.Now()
					fail(down)
					safe := terminate(t, stopping)
					wantNoStop(t, safe, 3*outageTime)
					if log := stopping.Log(); strings.Count(log, `missing="`+down.ID+` is unreachable"`) != 1 {
						t.Errorf("want one warning that names %s:\n%s", down.ID, log)
					}
					if c.Leader() == stopping {
						t.Error("the node that waits is still the leader")
					}
					down.Start()
					c.WaitReady()
					wantNoStop(t, safe, readyDelay-time.Second)
					stopNext(t, safe, time.Second+stopAttempt)
					time.Sleep(time.Second)
					if errs, gap := callers.Stop(), callers.LongestGap(begin); len(errs) > 0 || gap > 300*time.Millisecond {
						t.Errorf("the callers had a gap of %v and the errors %v", gap, errs)
					}
				})
			})
		}
	}
}

// A leader change or a short stall of the remaining voter is not an outage that ends the wait.
func TestStopWaitsThroughShortOutage(t *testing.T) {
	t.Parallel()
	withReadyDelay(t, 3, func(t *testing.T, c *Cluster) {
		c.Nodes[0].Kill()
		c.WaitReady()
		safe := terminate(t, c.Nodes[2])
		for range 3 {
			c.Nodes[1].Freeze()
			wantNoStop(t, safe, time.Second)
			c.Nodes[1].Thaw()
			wantNoStop(t, safe, outageTime)
		}
	})
}

// An eviction and a rollout may each stop a node at the same instant.
func TestSimultaneousStopsTakeTurns(t *testing.T) {
	t.Parallel()
	withReadyDelay(t, 3, func(t *testing.T, c *Cluster) {
		safe := terminate(t, c.Nodes[1], c.Nodes[2])
		first := stopNext(t, safe, Patience)
		wantNoStop(t, safe, 2*outageTime)
		first.Start()
		stopNext(t, safe, readyDelay+2*stopAttempt)
	})
}

// After a scale-down from five pods to three, the next stop waits until the two are no longer members.
func TestStopWaitsForMemberRemoval(t *testing.T) {
	t.Parallel()
	withReadyDelay(t, 5, func(t *testing.T, c *Cluster) {
		stopNext(t, terminate(t, c.Nodes[4]), Prompt)
		stopNext(t, terminate(t, c.Nodes[3]), Prompt)
		safe := terminate(t, c.Nodes[2])
		for _, gone := range c.Nodes[3:] {
			wantNoStop(t, safe, 2*outageTime)
			check(t, c.WaitLeader().Parts().Cluster.RemoveMember(t.Context(), gone.ID))
		}
		stopNext(t, safe, stopAttempt)
	})
}

// A cluster of three has two voters while it replaces a lost disk, or once the lost node has been removed. Neither
// ends the wait.
func TestStopWaitsWithTwoVoters(t *testing.T) {
	t.Parallel()
	for _, repair := range []string{"replace", "remove"} {
		t.Run(repair, func(t *testing.T) {
			t.Parallel()
			withReadyDelay(t, 3, func(t *testing.T, c *Cluster) {
				lost := c.Nodes[1]
				lost.Kill()
				c.WaitReady()
				safe := terminate(t, c.Nodes[2])
				wantNoStop(t, safe, stopAttempt)
				if repair == "remove" {
					check(t, c.WaitLeader().Parts().Cluster.RemoveMember(t.Context(), lost.ID))
					wantNoStop(t, safe, 2*outageTime)
					return
				}
				lost.WipeDisk()
				lost.SetDiskLatency(100 * time.Millisecond) // so that the replacement spans several attempts
				lost.Start()
				c.WaitReady()
				wantNoStop(t, safe, readyDelay-time.Second)
				stopNext(t, safe, time.Second+stopAttempt)
			})
		})
	}
}

// An uninstall, a restart of all pods and the repair of a cluster that is down do not hang.
func TestStopWithoutQuorumToKeep(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		nodes, down, stopping int
		limit                 time.Duration
	}{
		"single node":        {1, 0, 1, Prompt},
		"two voters":         {2, 0, 1, Prompt},
		"all":                {3, 0, 3, outageTime + stopAttempt},
		"all that still run": {3, 1, 2, outageTime + stopAttempt},
		"no leader":          {5, 3, 1, outageTime + 2*stopAttempt},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withReadyDelay(t, tc.nodes, func(t *testing.T, c *Cluster) {
				for _, n := range c.Nodes[:tc.down] {
					n.Kill()
				}
				stopping := slices.Clone(c.Nodes[tc.down:][:tc.stopping])
				safe, deadline := terminate(t, stopping...), time.After(tc.limit)
				for range stopping {
					select {
					case n := <-safe:
						n.Kill()
					case <-deadline:
						t.Fatalf("a node is still waiting after %v", tc.limit)
					}
				}
			})
		})
	}
}
