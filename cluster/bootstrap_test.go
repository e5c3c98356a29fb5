package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

func TestSingleNodeBootstraps(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		c.grant("a")
		if err := c.nodes[0].n.Ready(); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes[0].n.Liveness(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestBootstrapInAnyStartOrder(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
			c := newCluster(t, 3)
			for i, at := range order {
				tn := c.nodes[at].start()
				if i < 2 {
					eventually(t, "the node to report the missing peers", func() bool { return strings.Contains(tn.n.Status().Waiting, "n") })
					if s := tn.n.Status(); s.Role != RoleForming || len(s.Members) != 0 {
						t.Fatalf("formed with %d of 3 nodes: %+v", i+1, s)
					}
					if tn.n.Ready() == nil {
						t.Fatal("ready before the cluster is formed")
					}
				}
			}
			c.leader()
			c.voters(c.nodes...)
			id := ""
			for _, tn := range c.nodes {
				eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
				eventually(t, "the cluster id to be known", func() bool { return tn.n.Status().ClusterID != "" })
				s := tn.n.Status()
				if id == "" {
					id = s.ClusterID
				}
				if s.ClusterID != id {
					t.Fatalf("cluster ids differ: %s %s", id, s.ClusterID)
				}
			}
			for _, tn := range c.nodes {
				tn.kill()
			}
		}
	})
}

func TestRestartAll(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		before := c.grant("a")
		var incs []string
		for _, tn := range c.nodes {
			eventually(t, "cluster id known", func() bool { return tn.n.Status().ClusterID != "" })
			incs = append(incs, tn.n.Status().Incarnation)
		}
		for _, tn := range c.nodes {
			tn.kill()
		}
		for i := range c.nodes {
			c.nodes[2-i].start()
		}
		if after := c.grant("b"); after <= before {
			t.Fatalf("token %d after %d", after, before)
		}
		for i, tn := range c.nodes {
			eventually(t, "the old grant on every node", func() bool { _, ok := tn.n.Table().Lookup("a"); return ok })
			if got := tn.n.Status().Incarnation; got != incs[i] {
				t.Fatalf("incarnation changed: %s %s", incs[i], got)
			}
		}
		c.voters(c.nodes...)
	})
}

func TestDifferentPeerListsDoNotBootstrap(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.nodes[1].cfg.Peers = append([]Peer{{ID: "n0", Addr: "127.0.0.1:1"}}, c.nodes[1].cfg.Peers...)
		c.start()
		eventually(t, "the first node to report the peer list mismatch", func() bool { return strings.Contains(c.nodes[0].n.Status().Waiting, "same peer list") })
		if s := c.nodes[0].n.Status(); len(s.Members) != 0 {
			t.Fatalf("formed: %+v", s)
		}
	})
}

func TestNamesAsAddresses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i, tn := range c.nodes {
			tn.cfg.PeerAddr = c.net.Host(tn.cfg.NodeID+".test").Name() + ":7421"
			tn.cfg.Peers[i].Addr = tn.cfg.PeerAddr // the nodes share the list
		}
		c.start()
		c.grant("a")
		for _, m := range c.nodes[0].n.Status().Members {
			if m.PeerAddr != m.NodeID+".test:7421" {
				t.Fatalf("member address %s", m.PeerAddr)
			}
		}
	})
}

// Two of five listed nodes do not exist until the other three have bootstrapped the cluster. They then
// start and join automatically.
func TestLaterNodesJoinTheInitialMembers(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 5)
		for _, tn := range c.nodes {
			tn.cfg.Founders = 3
		}
		late := c.nodes[4].start()
		eventually(t, "a later node to wait for the initial members", func() bool { return strings.Contains(late.n.Status().Waiting, "n1") })
		for _, tn := range c.nodes[:3] {
			tn.start()
		}
		c.voters(c.nodes[0], c.nodes[1], c.nodes[2], late)
		c.grant("a")
		c.nodes[3].start()
		c.voters(c.nodes...)

		// All initial members lose their disks. The nodes that still have state prevent a new bootstrap.
		for _, tn := range c.nodes {
			tn.kill()
		}
		late.start()
		for _, tn := range c.nodes[:3] {
			tn.wipe()
			tn.start()
		}
		eventually(t, "the initial members to wait for a leader", func() bool {
			return strings.Contains(c.nodes[0].n.Status().Waiting, "leader") && len(c.nodes[0].n.Status().Members) == 0
		})
	})
}

// When there cannot be a leader yet, the election does not wait for the heartbeat timeout.
func TestFirstLeaderIsElectedAtOnce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		begin := time.Now()
		c.start().grant("a")
		// The node decides at its first probe after the bootstrap delay.
		if took, delay := time.Since(begin), c.nodes[0].n.joiner.bootstrapDelay(); took < delay || took >= delay+raftTimeout {
			t.Errorf("the first leader came after %v, with a bootstrap delay of %v", took, delay)
		}

		alone := newCluster(t, 1).start()
		alone.grant("a")
		tn := alone.nodes[0]
		tn.kill()
		tn.start()
		within(t, prompt, "the only node to lead", tn.n.leading.Load)
		alone.grant("b")
	})
}

// The three initial members of a cluster that has since changed its membership all lose their disks and
// restart with their original peer list. One is still a member, so they must not bootstrap a second
// cluster.
func TestWipedInitialMembersDoNotBootstrapAgain(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		initial := c.nodes
		for _, id := range []string{"n4", "n5"} {
			tn := c.join(id)
			tn.cfg.Peers = append(tn.cfg.Peers[1:], tn.cfg.Peers[0]) // the last node in its list detects a dead leader last
			tn.start()
			c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, tn.cfg.PeerAddr) })
			c.voters(c.nodes...)
		}
		for _, tn := range initial[:2] {
			c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, tn.cfg.NodeID) })
		}
		eventually(t, "three members", func() bool { return len(c.nodes[4].n.Status().Members) == 3 && len(c.nodes[3].n.Status().Members) == 3 })
		// The worst case: no member calls them until it has detected the loss of its leader.
		c.handOver(initial[2])
		for _, tn := range initial {
			tn.kill()
			tn.wipe()
		}
		for _, tn := range initial {
			tn.start()
		}
		c.waits(initial[0], "of the existing cluster")
		if s := initial[0].n.Status(); s.Term != 0 || len(s.Members) != 0 {
			t.Fatalf("the node bootstrapped a second cluster: %+v", s)
		}
	})
}

// A machine that is being reinstalled drops packets, so the leader's latest call still hangs when the node
// is back. The node must wait for the next call.
func TestBootstrapDelayOutlastsAHangingCall(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		first := c.nodes[0]
		first.cfg.PeerAddr = c.net.Host("n1.test").Name() + ":7421" // a host name is not known to be loopback
		first.cfg.Peers[0].Addr = first.cfg.PeerAddr
		first.cfg.PeerTimeout = time.Minute
		first.start()
		<-time.After(15 * first.cfg.HeartbeatTimeout) // the call hangs for this long
		if s := first.n.Status(); s.Term != 0 {
			t.Fatalf("the node bootstrapped before the existing cluster could call again: %+v", s)
		}
		member := transport.NewStream(transport.Config{
			Self: serverid.Name{Node: "n2", Incarnation: 2}, ClusterName: first.cfg.ClusterName, ClusterID: func() serverid.ClusterID { return serverid.ClusterID{1} },
			Dialer: newDialer(t), MaxConns: 1, Logger: first.cfg.Logger,
		})
		if _, err := member.Dial(serverid.Name{Node: "n1", Incarnation: 1}.At(first.cfg.PeerAddr), time.Minute); err == nil {
			t.Fatal("the node answered as its former incarnation")
		}
		c.waits(first, "it must not bootstrap another")
	})
}

func TestNodeOfAnotherClusterIsRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.nodes[2].cfg.ClusterName = "other"
		c.start()
		eventually(t, "both sides log it", func() bool {
			return c.nodes[0].lines.has("cluster test, not other") && c.nodes[2].lines.has("cluster other, not test")
		})
		for _, tn := range c.nodes {
			if s := tn.n.Status(); len(s.Members) != 0 {
				t.Fatalf("formed: %+v", s)
			}
		}
	})
}
