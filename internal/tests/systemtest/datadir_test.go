package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
	"github.com/holdfast-lock/holdfast/wire"
)

// A node that lost its disk rejoins as a voter, and no grant is lost.
func TestWipedNode(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader := c.Leader()
		token := leader.Dial().Lock("job", 200)
		wiped, healthy := c.Others(leader)[0], c.Others(leader)[1]
		before := wiped.Status().Incarnation
		wiped.Kill()
		wiped.WipeDisk()
		wiped.Start()
		c.WaitReady()
		if s := wiped.Status(); s.Incarnation == before || c.Voters() != "n1 n2 n3" {
			t.Fatalf("the wiped node was incarnation %s, and is %+v", before, s)
		}
		// The wiped node and one other now form a quorum, which still has the lock.
		healthy.Kill()
		keep(c.WaitReady().Dial(), "job", token, 200)
	})
}

// Two wiped nodes do not bootstrap a new cluster, whether the third is down or up, and the third keeps its log.
func TestTwoWipedNodes(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		third := c.Nodes[2]
		c.Leader().Dial().Lock("job", 200)
		c.WaitApplied(third)
		before := third.Status()
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes[:2] {
			n.WipeDisk()
			n.Start()
		}
		refusesToForm(t, c)
		third.Start()
		refusesToForm(t, c)
		// Without a quorum it cannot know what was committed, so it shows no locks. Its log must be intact.
		if now := third.Status(); now.LastIndex < before.LastIndex || now.ClusterID != before.ClusterID || len(now.Members) != 3 {
			t.Fatalf("the node that kept its disk was %+v and is %+v", before, now)
		}
		if code, body := c.Nodes[0].Get("/readyz?verbose"); code != http.StatusServiceUnavailable || !strings.Contains(body, "waiting for") {
			t.Fatalf("readyz of a wiped node: %d %q; it must say what it waits for", code, body)
		}
	})
}

// refusesToForm checks, for longer than any timeout of a node, that no node leads and that every reply is Moved.
func refusesToForm(t *testing.T, c *Cluster) {
	t.Helper()
	for end := time.Now().Add(cluster.DefaultConfig().JoinTimeout + time.Second); time.Now().Before(end); time.Sleep(heartbeatTimeout) {
		if leader := c.Leader(); leader != nil {
			t.Fatalf("%s leads", leader.ID)
		}
		for _, n := range c.Running() {
			answer(n.Dial(), wire.Request{Op: wire.OpAcquire, Lease: 1, Text: []byte("job")}, wire.OpMoved)
		}
	}
}

// Tokens keep increasing after the cluster has lost all of its data.
func TestRebuiltCluster(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		conn := n.Dial()
		var before uint64
		for range 100 {
			before = conn.Lock(fmt.Sprint("job", before), 60)
		}
		n.Kill()
		n.WipeDisk()
		n.Start()
		if after := c.WaitReady().Dial().Lock("job", 5); after <= before {
			t.Fatalf("token %d in the new cluster, %d in the old one", after, before)
		}
	})
}

// A node that is pointed at another cluster is rejected, and both sides report it.
func TestForeignPeer(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		leader := c.Leader()
		token := leader.Dial().Lock("job", 200)
		n := c.Others(leader)[0]
		incarnation, original := n.Status().Incarnation, n.Config
		n.Kill()

		// The same peer list and node ID, but an empty disk and another cluster name.
		n.Config.Cluster.ClusterName, n.Config.Cluster.DataDir = "elsewhere", bubble.TempDir(t)
		n.Start()
		Eventually(t, func() error {
			if _, body := n.Get("/readyz?verbose"); !strings.Contains(body, "cluster test") {
				return fmt.Errorf("the stray node does not say why it waits: %s", body)
			}
			if !strings.Contains(leader.Log(), "elsewhere") {
				return errors.New("the leader has not logged the rejected node")
			}
			return nil
		})
		if s := n.Status(); s.Role != cluster.RoleForming || len(s.Members) != 0 {
			t.Fatalf("the stray node is %s with %v", s.Role, s.Members)
		}
		heldBy(t, leader.Dial(), "job", token)
		n.Kill()
		n.Config = original
		n.Start()
		c.WaitReady()
		if got := n.Status().Incarnation; got != incarnation || c.Voters() != "n1 n2 n3" {
			t.Fatalf("the original node has incarnation %s, had %s; the voters are %s", got, incarnation, c.Voters())
		}
	})
}
