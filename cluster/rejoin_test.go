package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/membership"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

func (c *testCluster) follower() *testNode {
	c.t.Helper()
	return c.other(c.leader())
}

func TestWipedNodeRejoinsUnderANewIdentity(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		for i, tn := range []*testNode{c.follower(), c.leader()} {
			key := fmt.Sprint("b", i)
			was := tn.n.id.Self
			tn.kill()
			c.leader()
			c.grant(key)
			tn.wipe()
			tn.start()
			if tn.n.id.Self == was || tn.n.id.Self.Node != was.Node {
				t.Fatalf("identity %s after %s", tn.n.id.Self, was)
			}
			c.voters(c.nodes...)
			eventually(t, "caught up", func() bool {
				_, a := tn.n.Table().Lookup("a")
				_, b := tn.n.Table().Lookup(key)
				return a && b && tn.n.Ready() == nil
			})
		}
		c.grant("c")
	})
}

// The new incarnation does not answer a vote request for the old one: it refuses the connection.
func TestWipedNodeNeverVotesUnderItsOldIdentity(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, victim := c.leader(), c.follower()
		oldName := victim.n.id.Self
		victim.kill()
		victim.wipe()
		// Without the third node there is no quorum to add the new incarnation.
		for _, tn := range c.nodes {
			if tn != lead && tn != victim {
				tn.kill()
			}
		}
		victim.start()
		_, err := lead.n.stream.Dial(oldName.At(victim.n.addr), time.Second)
		if err == nil || !strings.Contains(err.Error(), oldName.String()) {
			t.Fatalf("dialling the old identity: %v", err)
		}
		var resp raft.RequestVoteResponse
		req := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte(lead.n.id.Self.ID()), Addr: []byte(lead.n.transport.LocalAddr())}, Term: 99, LastLogIndex: 1 << 40, LastLogTerm: 98}
		if err := lead.n.transport.NetworkTransport.RequestVote(oldName.ID(), oldName.At(victim.n.addr), req, &resp); err == nil || resp.Granted {
			t.Fatalf("the old identity voted: %v %+v", err, resp)
		}
		if victim.n.replica.Raft().CurrentTerm() != 0 {
			t.Fatal("a raft message reached the wiped node")
		}
		eventually(t, "the wiped node to report what it is waiting for", func() bool { return strings.Contains(victim.n.Status().Waiting, "leader") })
	})
}

func TestTwoWipedNodesDoNotFormANewCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		keeper := c.nodes[2] // the wiped nodes are the bootstrapping node and one other
		for _, tn := range c.nodes {
			tn.kill()
		}
		c.nodes[0].wipe()
		c.nodes[1].wipe()
		c.nodes[0].start()
		c.nodes[1].start()
		eventually(t, "the first node to wait for the third", func() bool { return strings.Contains(c.nodes[0].n.Status().Waiting, "n3") })
		keeper.start()
		eventually(t, "the first node to see the existing state", func() bool {
			return strings.Contains(c.nodes[0].n.Status().Waiting, "without their data: n1, n2")
		})
		for range 3 {
			for _, tn := range c.nodes[:2] {
				tn.n.joiner.bootstrapOrJoin(context.Background(), false)
				if s := tn.n.Status(); s.Term != 0 || len(s.Members) != 0 {
					t.Fatalf("%s formed a cluster: %+v", tn.cfg.NodeID, s)
				}
			}
		}
		if _, ok := keeper.f.current(); ok {
			t.Fatal("the survivor leads without a quorum")
		}
	})
}

// A running member is not replaced by another node that claims its ID.
func TestLiveIdentityIsNotRemoved(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, live := c.leader(), c.follower()
		im := &testNode{t: t, cfg: live.cfg, lines: live.lines}
		im.cfg.DataDir = bubble.TempDir(t)
		im.move()
		im.start()
		defer im.kill()
		eventually(t, "the impostor to be rejected", func() bool {
			return strings.Contains(im.n.Status().Waiting, "not known to be gone")
		})
		if _, ok := lead.f.current(); !ok {
			t.Fatal("leadership moved")
		}
		c.voters(c.nodes...)
	})
}

// An old data directory that returns after it was replaced is harmless and reports the remedy.
func TestReplacedIncarnationStaysOut(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		victim := c.follower()
		victim.kill()
		oldDir := victim.cfg.DataDir
		victim.cfg.DataDir = bubble.TempDir(t)
		victim.start()
		c.voters(c.nodes...)
		victim.kill()
		victim.cfg.DataDir = oldDir
		victim.start()
		voted, err := victim.lastVoteTerm()
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the old incarnation to report its replacement", func() bool {
			w := victim.n.Status().Waiting
			return strings.Contains(w, "replaced this server")
		})
		if now, err := victim.lastVoteTerm(); now != voted || err != nil {
			t.Fatalf("the old incarnation voted in term %d after %d, %v", now, voted, err)
		}
	})
}

func (c *testCluster) leaderOfRest(out *testNode) *testNode {
	c.t.Helper()
	var found *testNode
	eventually(c.t, "a leader among the rest", func() bool {
		for _, tn := range c.running() {
			if _, ok := tn.f.current(); ok && tn != out {
				found = tn
				return true
			}
		}
		return false
	})
	return found
}

// A data directory was copied, and both copies run. The original keeps its place in the configuration.
func TestCopyOfADataDirectoryStaysOut(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		victim := c.follower()
		victim.kill()
		clone := &testNode{t: t, cfg: victim.cfg, lines: &logBuffer{}}
		clone.cfg.DataDir = filepath.Join(bubble.TempDir(t), "copy")
		if err := os.CopyFS(clone.cfg.DataDir, os.DirFS(victim.cfg.DataDir)); err != nil {
			t.Fatal(err)
		}
		victim.start()
		eventually(t, "the node to follow", func() bool { return victim.n.Ready() == nil })
		clone.move()
		clone.start()
		defer clone.kill()
		c.waits(clone, "two processes are running with copies of one data directory")
		for _, m := range c.leader().n.Status().Members {
			if m.NodeID == clone.cfg.NodeID && m.PeerAddr != victim.cfg.PeerAddr {
				t.Errorf("the copy has taken its place: %+v", m)
			}
		}
		// The copy would not take the address as leader either.
		own := clone.n.newChanger(t.Context())
		left := func(m *membership.Changer, run uint64) error {
			return m.CheckMoved(t.Context(), clone.n.id.Self, raft.Server{Address: clone.n.id.Self.At(victim.cfg.PeerAddr)}, clone.cfg.PeerAddr, run)
		}
		if err := left(own, clone.n.runID); !errors.Is(err, ErrRefused) {
			t.Fatalf("the copy does not see the original: %v", err)
		}
		// Raft does not dial the copy, even if a peer list has its address.
		var third *testNode
		for _, tn := range c.nodes {
			if tn != victim && tn != c.leader() {
				third = tn
			}
		}
		third.kill()
		third.cfg.Peers = clone.cfg.Peers
		third.start()
		for range 20 {
			third.n.discovery.probeAll(t.Context())
			conn, err := third.n.stream.Dial(victim.n.id.Self.At(victim.cfg.PeerAddr), time.Second)
			if err != nil {
				t.Fatal(err)
			}
			if at := conn.RemoteAddr().String(); at != victim.cfg.PeerAddr {
				t.Errorf("raft dials the copy at %s", at)
			}
			_ = conn.Close()
		}
		// A detected copy stays rejected when the original stops answering, unless the copy is the leader.
		other, copies := third.n.newChanger(t.Context()), []uint64{1, 2}
		for _, run := range copies {
			if err := left(other, run); !errors.Is(err, ErrRefused) {
				t.Fatalf("copy %d was not detected: %v", run, err)
			}
		}
		victim.kill()
		for _, run := range copies {
			if err := left(other, run); !errors.Is(err, ErrRefused) {
				t.Errorf("copy %d was accepted once the original stopped answering: %v", run, err)
			}
		}
		if err := errors.Join(left(other, 3), left(own, clone.n.runID)); err != nil {
			t.Errorf("a leader, or a process that was never seen beside another, cannot move: %v", err)
		}
	})
}

// The first successor is lost as well, before the old identity was removed.
func TestSuccessorIsReplacedToo(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		victim := c.follower()
		id := victim.cfg.NodeID
		victim.kill()
		lost := serverid.Name{Node: id, Incarnation: 1}
		if err := c.leader().n.replica.Raft().AddNonvoter(lost.ID(), lost.At(victim.cfg.PeerAddr), 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		replace := func(ctx context.Context, n *Node) error { return n.ReplaceMember(ctx, id, "") }
		if err := c.operate(replace); !errors.Is(err, ErrRefused) {
			t.Fatalf("replace without a successor: %v", err)
		}
		victim.wipe()
		victim.move()
		victim.start()
		c.waits(victim, "'holdfast member replace "+id+"'")
		c.change(replace)
		c.voters(c.nodes...)
	})
}
