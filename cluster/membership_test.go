package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// join prepares one more node, started with the others and itself as its peers.
func (c *testCluster) join(id string) *testNode {
	c.t.Helper()
	tn := newCluster(c.t, 1).nodes[0]
	own := Peer{ID: id, Addr: tn.cfg.PeerAddr}
	tn.cfg.NodeID, tn.cfg.Peers = id, []Peer{own}
	for _, other := range c.nodes {
		tn.cfg.Peers = append(tn.cfg.Peers, Peer{ID: other.cfg.NodeID, Addr: other.cfg.PeerAddr})
	}
	c.nodes = append(c.nodes, tn)
	return tn
}

// operate runs f on the leader. A leader that has to transfer leadership first sends it to its successor.
func (c *testCluster) operate(f func(context.Context, *Node) error) error {
	c.t.Helper()
	lead := c.leaderOfRest(nil)
	err := f(c.t.Context(), lead.n)
	if errors.Is(err, ErrNotLeader) {
		return f(c.t.Context(), c.leaderOfRest(lead).n)
	}
	return err
}

// change is operate for an operation that must succeed.
func (c *testCluster) change(f func(context.Context, *Node) error) {
	c.t.Helper()
	if err := c.operate(f); err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) waits(tn *testNode, reason string) {
	c.t.Helper()
	eventually(c.t, tn.cfg.NodeID+" waits for "+reason, func() bool { return strings.Contains(tn.n.Status().Waiting, reason) })
}

// A cluster grows from one node to three and then five, while the earlier nodes keep their original peer
// lists.
func TestClusterGrowsBeyondItsList(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		c.grant("a")
		for _, id := range []string{"n2", "n3", "n4", "n5"} {
			tn := c.join(id).start()
			c.waits(tn, "'holdfast member add "+id+"'")
			if s := tn.n.Status(); s.Term != 0 || len(s.Members) != 0 {
				t.Fatalf("%s bootstrapped a cluster: %+v", id, s)
			}
			if ask := c.leaderOfRest(nil).n.Roster(t.Context()).Asking; len(ask) != 1 || ask[0] != (PendingJoiner{id, tn.cfg.PeerAddr, false}) {
				t.Fatalf("pending joiners: %+v", ask)
			}
			addr := ""
			if id == "n3" {
				addr = tn.cfg.PeerAddr
			}
			add := func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, addr) }
			c.change(add)
			c.voters(c.nodes...)
			c.change(add) // idempotent
			c.grant("by " + id)
		}
		r := c.leader().n.Roster(t.Context())
		if len(r.Members) != 5 || !r.Leading || len(r.Asking) != 0 {
			t.Fatalf("%+v", r)
		}
		for _, m := range r.Members {
			if m.Problem != "" || m.AdminAddr == "" || m.AppliedIndex == 0 || m.Leader != (m.Role == RoleLeader) {
				t.Errorf("%+v", m)
			}
		}
	})
}

// The first node of a grown cluster loses its disk and restarts with its original peer list, which has
// only itself. It must not bootstrap a second cluster.
func TestOutgrownPeerListDoesNotBootstrapAgain(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		c.grant("a")
		first := c.nodes[0]
		for _, id := range []string{"n2", "n3"} {
			tn := c.join(id).start()
			c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, tn.cfg.PeerAddr) })
			c.voters(c.nodes...)
		}
		first.kill()
		c.grant("b")
		first.wipe()
		first.start()
		c.waits(first, "it must not bootstrap another")
		if s := first.n.Status(); s.Term != 0 || len(s.Members) != 0 {
			t.Fatalf("the node bootstrapped a second cluster: %+v", s)
		}
		replace := func(ctx context.Context, n *Node) error { return n.ReplaceMember(ctx, "n1", first.cfg.PeerAddr) }
		c.change(replace)
		c.voters(c.nodes...)
		eventually(t, "the node to have all grants", func() bool { _, b := first.n.Table().Lookup("b"); return b })
	})
}

// A removed node stays out, even after a restart, and does not disrupt the cluster. It rejoins with its
// data when it is added again.
func TestRemovedNodeStaysOutUntilAdded(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		gone := c.follower()
		id := gone.cfg.NodeID
		was := gone.n.id.Self
		eventually(t, "node.json says that it is a member", func() bool { return gone.n.id.WasMember() })
		c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, id) })
		c.waits(gone, "this node was removed")
		lead := c.leaderOfRest(gone)
		if ans := (peerHandler{lead.n}).Join(t.Context(), was, transport.JoinRequest{Addr: gone.n.addr}); ans.State != transport.JoinRemoved {
			t.Fatalf("a delayed join request of the removed node got %+v", ans)
		}
		term := lead.n.replica.Raft().CurrentTerm()
		gone.kill()
		gone.start()
		c.waits(gone, "this node was removed")
		if s := gone.n.Status(); s.Role != RoleRemoved || gone.n.Ready() == nil {
			t.Fatalf("role %s, ready: %v", s.Role, gone.n.Ready())
		}
		if now := gone.n.replica.Raft().CurrentTerm(); now > term { // only campaigning would raise its term
			t.Fatalf("the removed node campaigned: its term is %d after %d", now, term)
		}
		if ask := lead.n.Roster(t.Context()).Asking; len(ask) != 1 || !ask[0].Removed {
			t.Fatalf("pending joiners: %+v", ask)
		}
		c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, id, "") })
		c.voters(c.nodes...)
		if gone.n.id.Self != was {
			t.Fatalf("it came back as %s, not as %s", gone.n.id.Self, was)
		}
		c.grant("b")
		eventually(t, "the node to follow", func() bool { _, b := gone.n.Table().Lookup("b"); return b && gone.n.Ready() == nil })
	})
}

func TestLeaderTransfersBeforeItIsRemoved(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		first := c.leader()
		id := first.cfg.NodeID
		if err := first.n.RemoveMember(t.Context(), id); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("the leader removed itself: %v", err)
		}
		next := c.leaderOfRest(first)
		if err := next.n.RemoveMember(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		c.waits(first, "this node was removed")
		if err := next.n.RemoveMember(t.Context(), id); err != nil {
			t.Fatalf("removed again: %v", err)
		}
	})
}

func TestRemovalThatLosesTheQuorumIsRefused(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, dead := c.leader(), c.follower()
		dead.kill()
		for _, tn := range c.running() {
			if tn == lead {
				continue
			}
			err := lead.n.RemoveMember(t.Context(), tn.cfg.NodeID)
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "would lose the quorum: of the 2 other voters 1 answer and have caught up, 2 are needed") {
				t.Fatalf("removing %s while %s is down: %v", tn.cfg.NodeID, dead.cfg.NodeID, err)
			}
		}
		if err := lead.n.RemoveMember(t.Context(), dead.cfg.NodeID); err != nil {
			t.Fatalf("remove the dead node: %v", err)
		}
		c.grant("b")

		alone := newCluster(t, 1).start()
		if err := alone.leader().n.RemoveMember(t.Context(), "n1"); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "is the last voter") {
			t.Fatalf("the last node: %v", err)
		}
	})
}

// On slow machines, the operator raises the heartbeat timeout. A voter that answers within it counts for the quorum.
func TestRemovalWaitsForASlowVoter(t *testing.T) {
	t.Parallel()
	const heartbeatTimeout = 4 * time.Second
	for stall, want := range map[time.Duration]error{heartbeatTimeout / 2: nil, 2 * heartbeatTimeout: ErrRefused} {
		simulate(t, func(t *testing.T) {
			c := newCluster(t, 3)
			for _, tn := range c.nodes {
				tn.setHeartbeatTimeout(heartbeatTimeout)
			}
			c.start().grant("a")
			lead := c.leader()
			others := slices.DeleteFunc(c.running(), func(tn *testNode) bool { return tn == lead })
			slow, leaving := others[0], others[1]

			c.net.Cut(lead.host(), slow.host())
			healing := time.AfterFunc(stall, c.net.Heal)
			defer healing.Stop()
			if err := lead.n.RemoveMember(t.Context(), leaving.cfg.NodeID); !errors.Is(err, want) {
				t.Errorf("the other voter stalls for %v: got %v, want %v", stall, err, want)
			}
		})
	}
}

// The wait for a silent voter, which the quorum does not need, must leave time for the removal.
func TestRemovalOutlastsASilentVoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 5)
		for _, tn := range c.nodes {
			tn.cfg.JoinTimeout = 4 * time.Second
			tn.setHeartbeatTimeout(tn.cfg.JoinTimeout)
		}
		c.start().grant("a")
		lead := c.leader()
		others := slices.DeleteFunc(c.running(), func(tn *testNode) bool { return tn == lead })
		silent, leaving := others[0], others[1]

		c.net.Cut(lead.host(), silent.host())
		if err := lead.n.RemoveMember(t.Context(), leaving.cfg.NodeID); err != nil {
			t.Error(err)
		}
	})
}

// A node that lost its disk and moved cannot prove that its old incarnation is gone, so an operator must
// confirm that.
func TestReplacedAtAnotherAddress(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		victim := c.follower()
		id, oldDir, oldAddr := victim.cfg.NodeID, victim.cfg.DataDir, victim.cfg.PeerAddr
		replace := func(ctx context.Context, n *Node) error { return n.ReplaceMember(ctx, id, "") }
		if err := c.operate(replace); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "there is nothing to replace") {
			t.Fatalf("replace a running node: %v", err)
		}
		was := victim.n.id.Self
		victim.kill()
		if err := c.operate(replace); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "has not asked to join") {
			t.Fatalf("replace without a successor: %v", err)
		}
		victim.cfg.DataDir = bubble.TempDir(t)
		victim.move()
		victim.start()
		c.waits(victim, "'holdfast member replace "+id+"'")
		c.change(replace)
		c.voters(c.nodes...)

		// A repeated call succeeds, even if the member has become the leader.
		replaceAt := func(id, addr string) error {
			return c.operate(func(ctx context.Context, n *Node) error { return n.ReplaceMember(ctx, id, addr) })
		}
		for _, tn := range c.nodes {
			if err := replaceAt(tn.cfg.NodeID, tn.cfg.PeerAddr); err != nil {
				t.Errorf("replace %s at its own address: %v", tn.cfg.NodeID, err)
			}
		}

		// The old disk returns. The node reports that it was replaced, and has no vote.
		replaced := &testNode{t: t, cfg: victim.cfg, lines: &logBuffer{}}
		replaced.cfg.DataDir, replaced.cfg.PeerAddr, replaced.cfg.Peers = oldDir, oldAddr, c.nodes[0].cfg.Peers
		if victim == c.nodes[0] {
			replaced.cfg.Peers = c.nodes[1].cfg.Peers
		}
		replaced.start()
		defer replaced.kill()
		if replaced.n.id.Self != was {
			t.Fatalf("the old disk is %s, want %s", replaced.n.id.Self, was)
		}
		eventually(t, "the old incarnation to report its replacement", func() bool { return strings.Contains(replaced.n.Status().Waiting, "an operator") })
		for _, addr := range []string{oldAddr, newAddr(t)} {
			if err := replaceAt(id, addr); !errors.Is(err, ErrRefused) {
				t.Errorf("replace a running member from %s: %v", addr, err)
			}
		}
		c.voters(c.nodes...)
	})
}

// A node has moved but still advertises its old address, and the operator names the new one. The node has
// its data, so it must not be removed as a lost incarnation.
func TestMovedNodeIsNotReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		mover := c.follower()
		id := mover.cfg.NodeID
		mover.kill()
		mover.cfg.PeerAddr = newAddr(t)
		mover.start()
		err := c.operate(func(ctx context.Context, n *Node) error { return n.ReplaceMember(ctx, id, mover.cfg.PeerAddr) })
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "put that address in its --peers") {
			t.Errorf("a node that has its data: %v", err)
		}
		c.voters(c.nodes...)
	})
}

func TestTransferToANamedNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		for _, tn := range c.nodes {
			id := tn.cfg.NodeID
			c.change(func(ctx context.Context, n *Node) error { return n.HandOver(ctx, id) })
			eventually(t, id+" leads", func() bool { _, leads := tn.f.current(); return leads })
		}
		lead := c.leader()
		for _, tn := range c.nodes {
			if tn != lead {
				tn.kill()
				err := lead.n.HandOver(t.Context(), tn.cfg.NodeID)
				if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "is unreachable") {
					t.Fatalf("to a dead node: %v", err)
				}
				return
			}
		}
	})
}

func TestRefusedTransferNamesTheReason(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, follower := c.leader(), c.follower()
		expect := func(err error, want string) {
			t.Helper()
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want ErrRefused with %q", err, want)
			}
		}
		expect(lead.n.HandOver(t.Context(), "n9"), "n9 is not a member; the members are n1, n2, n3")

		id, server := follower.cfg.NodeID, follower.n.id.Self.ID()
		follower.kill() // a running non-voter would be promoted again
		expect(lead.n.HandOver(t.Context(), id), id+" is unreachable")
		if err := lead.n.replica.Raft().DemoteVoter(server, 0, 0).Error(); err != nil {
			t.Fatal(err)
		}
		expect(lead.n.HandOver(t.Context(), id), id+" is a non-voter")
	})
}

func TestRelayReachesTheLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, other := c.leader(), c.follower()
		ask := func(n *Node) (string, error) {
			raw, err := n.Relay(t.Context(), json.RawMessage(`{"x": 1}`))
			return string(raw), err
		}
		if _, err := ask(other.n); !errors.Is(err, ErrNotLeader) || !strings.Contains(err.Error(), "does not accept forwarded") {
			t.Fatalf("forward to a leader without a handler: %v", err)
		}
		lead.n.OnRelay(func(_ context.Context, from string, request json.RawMessage) json.RawMessage {
			return json.RawMessage(fmt.Sprintf(`{"from":%q,"request":%s}`, from, request))
		})
		if got, err := ask(other.n); err != nil || got != fmt.Sprintf(`{"from":%q,"request":{"x":1}}`, other.cfg.NodeID) {
			t.Fatalf("%s, %v", got, err)
		}
		if _, err := ask(lead.n); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("to itself: %v", err)
		}
		// A non-member cannot forward requests.
		stranger := c.join("n4").start()
		c.waits(stranger, "'holdfast member add n4'")
		if ans, _, err := stranger.n.stream.Forward(t.Context(), lead.n.id.Self, lead.cfg.PeerAddr, json.RawMessage(`{}`)); err != nil || !strings.Contains(ans.Refused, "n4 is not a member") {
			t.Fatalf("%+v, %v", ans, err)
		}
	})
}

// Forwarding to a partitioned or frozen leader fails quickly, because there may be a new leader by then.
func TestRelayToAnUnresponsiveLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, other := c.leader(), c.follower()
		lead.kill()
		defer lead.listen().Close() // it accepts connections and never answers
		begin := time.Now()
		if _, err := other.n.Relay(t.Context(), json.RawMessage(`{}`)); !errors.Is(err, ErrNotLeader) {
			t.Error(err)
		}
		if took := time.Since(begin); took > peers.ProbeTimeout {
			t.Errorf("it took %v", took)
		}
	})
}
