package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
)

// restartAs restarts a node so that it reports the given protocol version.
func (tn *testNode) restartAs(protocol uint8) {
	tn.t.Helper()
	tn.kill()
	tn.opt.protocol = protocol
	tn.start()
}

// awaitGate waits until every running node reports the oldest protocol, and refuses extended operations with
// the given text or, if that is empty, allows them. It gives up before a periodic probe would help.
func (c *testCluster) awaitGate(oldest uint8, refusal string) {
	c.t.Helper()
	for _, tn := range c.running() {
		within(c.t, probeInterval/2, fmt.Sprintf("%s to report protocol %d and %q", tn.cfg.NodeID, oldest, refusal), func() bool {
			err := tn.n.CheckExtendedOps()
			return tn.n.OldestProtocol() == oldest && (err == nil) == (refusal == "") && strings.Contains(fmt.Sprint(err), refusal)
		})
	}
}

// expectRefusal requires that the leader refuses an operation with the given text.
func (c *testCluster) expectRefusal(text string, f func(context.Context, *Node) error) {
	c.t.Helper()
	if err := c.operate(f); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("got %v, want a refusal with %q", err, text)
	}
}

func TestExtendedOpsNeedEveryMember(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		_, id := c.leader().n.ClusterIdentity()
		for _, tn := range c.nodes {
			if err := tn.n.CheckExtendedOps(); err != nil {
				t.Errorf("%s in a new cluster: %v", tn.cfg.NodeID, err)
			}
			if name, got := tn.n.ClusterIdentity(); name != "test" || got != id || got == [16]byte{} {
				t.Errorf("%s is in cluster %s %x, want test %x", tn.cfg.NodeID, name, got, id)
			}
		}
		c.voters(c.nodes...)

		follower := c.follower()
		follower.restartAs(peers.ProtocolBasic)
		c.awaitGate(peers.ProtocolBasic, "member "+follower.cfg.NodeID+" runs an older release")
		c.expectRefusal("member "+follower.cfg.NodeID, func(ctx context.Context, n *Node) error {
			_, err := n.Restore(ctx, backup.Manifest{Cluster: "test"}, savedWith(t, extendedOps...), nil)
			return err
		})
		if c.leader().n.table.Extended() {
			t.Error("a mixed cluster restored part of an extended backup")
		}
		follower.restartAs(peers.ProtocolExtended)
		c.awaitGate(peers.ProtocolExtended, "")

		first := c.leader()
		follower = c.other(first)
		first.kill()
		if err := c.leader().n.CheckExtendedOps(); err != nil {
			t.Errorf("after the leader died: %v", err)
		}

		follower.restartAs(peers.ProtocolExtended)
		want := "member " + first.cfg.NodeID + " is unreachable"
		eventually(t, want, func() bool { return strings.Contains(fmt.Sprint(follower.n.CheckExtendedOps()), want) })
		if got := follower.n.OldestProtocol(); got != peers.ProtocolExtended {
			t.Errorf("oldest protocol %d, although no member is known to be older", got)
		}
		first.start()
		c.awaitGate(peers.ProtocolExtended, "")
	})
}

func TestExtendedClusterRefusesOlderRelease(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("plain")
		c.grantAll(fsm.Op{Kind: fsm.KindGrant, Key: "pool", Lease: time.Minute, Limit: 2})
		lost := c.follower()
		before := lost.n.id.Self
		lost.kill()
		lost.wipe()
		lost.restartAs(peers.ProtocolBasic)

		want := "node " + lost.cfg.NodeID + " runs an older release"
		eventually(t, "both sides to log the refusal", func() bool {
			return c.leaderOfRest(lost).lines.has(want) && strings.Contains(lost.n.Status().Waiting, want)
		})
		c.expectRefusal(want, func(ctx context.Context, n *Node) error {
			return n.ReplaceMember(ctx, lost.cfg.NodeID, lost.cfg.PeerAddr)
		})
		if servers := c.leaderOfRest(lost).n.replica.Servers(); len(servers) != 3 || !strings.Contains(fmt.Sprint(servers), before.String()) {
			t.Errorf("the configuration changed: %v", servers)
		}

		lost.restartAs(peers.ProtocolExtended)
		c.voters(c.nodes...)
		c.awaitGate(peers.ProtocolExtended, "")

		c.other(lost).kill()
		lost.restartAs(peers.ProtocolExtended)
		eventually(t, "no report to be needed", func() bool { return lost.n.CheckExtendedOps() == nil && lost.n.table.Extended() })
	})
}

func TestNonvoterHoldsUpExtendedOps(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1).start().leader().n
		joiner := serverid.Name{Node: "n2", Incarnation: 1}
		peerHandler{n}.Reported(joiner, 0)
		if err := n.CheckExtendedOps(); err != nil {
			t.Errorf("before the older server is a member: %v", err)
		}
		if err := n.replica.Raft().AddNonvoter(joiner.ID(), joiner.At(newAddr(t)), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		if err := n.CheckExtendedOps(); !strings.Contains(fmt.Sprint(err), "member n2 runs an older release") || n.OldestProtocol() != peers.ProtocolBasic {
			t.Errorf("with an older non-voter: %v, oldest protocol %d", err, n.OldestProtocol())
		}
	})
}
