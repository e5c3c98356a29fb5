package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/testutil/certtest"
)

// A voter that was down during membership changes knows neither the added nor the removed member. It must
// still vote: here no leader can be elected without it.
func TestVoterThatMissedAMembershipChangeVotes(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		first, second, absent := c.nodes[0], c.nodes[1], c.nodes[2]
		absent.kill()
		added := c.join("n4").start()
		c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", added.cfg.PeerAddr) })
		eventually(t, "n4 to become a voter", func() bool { own, _ := added.n.replica.OwnServer(); return own.Suffrage == raft.Voter && own.ID != "" })
		c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, "n1") })
		eventually(t, "n4 to apply the removal of n1", func() bool { return len(added.n.Status().Members) == 3 })
		first.kill()
		second.kill()
		absent.start()
		c.grant("b")
	})
}

// A node that was removed while it was down returns when the others are one vote short. It still considers
// itself a member, but its log is too old to win a vote. It grants none either, and the term does not
// change.
func TestRemovedNodeCannotWinAnElection(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		lead, gone := c.leader(), c.follower()
		gone.kill()
		c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, gone.cfg.NodeID) })
		eventually(t, "both nodes to apply the removal", func() bool {
			return !slices.ContainsFunc(c.running(), func(tn *testNode) bool { return len(tn.n.Status().Members) != 2 })
		})
		lead.kill()
		left := c.running()[0]
		term := left.n.replica.Raft().CurrentTerm()
		gone.start()
		eventually(t, "the removed node to be denied a pre-vote", func() bool {
			return left.lines.has("rejecting pre-vote request since our last")
		})
		if now := left.n.replica.Raft().CurrentTerm(); now != term || gone.n.replica.Raft().CurrentTerm() > term {
			t.Errorf("term %d after %d; the removed node is in %d", now, term, gone.n.replica.Raft().CurrentTerm())
		}
		lead.start()
		if c.leaderOfRest(nil) == gone {
			t.Error("the removed node leads")
		}
		c.waits(gone, "this node was removed")
	})
}

// With TLS a node accepts only certificates of nodes that it knows. A node that was down or lost its disk
// learns of a leader that joined meanwhile from the peers that it does know.
func TestUnknownNewLeaderIsAcceptedOverTLS(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		simulateSub(t, fmt.Sprintf("lost disk=%v", lost), func(t *testing.T) {
			c := newCluster(t, 3)
			p := certtest.New(t, c.nodes[0].cfg.Logger)
			for _, tn := range c.nodes {
				tn.cfg.PeerTLS = p.Port(tn.cfg.NodeID, tn.host())
			}
			c.start()
			c.grant("a")
			absent := c.nodes[2]
			absent.kill()
			added := c.join("n4")
			added.cfg.PeerTLS = p.Port("n4", added.host())
			added.start()
			for _, change := range []func(context.Context, *Node) error{
				func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", added.cfg.PeerAddr) },
				func(ctx context.Context, n *Node) error { return n.HandOver(ctx, "n4") },
			} {
				c.change(change)
				eventually(t, "n4 to become a voter", func() bool { own, _ := added.n.replica.OwnServer(); return own.Suffrage == raft.Voter && own.ID != "" })
			}
			c.grant("b")
			if lost {
				absent.wipe()
			}
			absent.start()
			eventually(t, "the node to catch up", func() bool { return absent.n.Ready() == nil })
			if c.leader() != added {
				t.Error("another node leads: the test proves nothing")
			}
			c.voters(c.nodes...)
		})
	}
}

// Leadership is not transferred to a voter that answers probes but is stalled on its disk, and proposals
// continue. Raft's own transfer would wait for it and, on the second attempt, reject proposals meanwhile.
func TestNoTransferToABusyVoter(t *testing.T) {
	t.Parallel()
	simulateSub(t, "busy before the first transfer", func(t *testing.T) { transferToBusyVoter(t, 0) })
	simulateSub(t, "busy during the first transfer", func(t *testing.T) { transferToBusyVoter(t, raftTimeout/3) })
}

func transferToBusyVoter(t *testing.T, late time.Duration) {
	var met atomic.Bool
	c := newCluster(t, 3)
	rpcs := scriptRPCs(c)
	hooks := map[*testNode]*armed{}
	for _, tn := range c.nodes {
		hooks[tn] = &armed{}
		tn.opt.hook, tn.cfg.StoreTimeout, tn.cfg.PeerTimeout = hooks[tn].call, time.Minute, time.Minute
	}
	c.start()
	c.grant("a")
	busy, release := c.follower(), make(chan struct{})
	defer close(release)
	eventually(t, "the voter to have all entries", func() bool { _, a := busy.n.Table().Lookup("a"); return a })
	rpcs.onAppend(func(call appendCall) error {
		if len(call.Entries) > 0 && call.to == busy.cfg.NodeID {
			met.Store(true)
			time.Sleep(late)
		}
		return call.send()
	})
	hooks[busy].arm(func(op storage.Op, _ uint64, after bool) error {
		if op == storage.OpAppend && !after {
			<-release
		}
		return nil
	})
	c.grant("b")
	eventually(t, "an AppendEntries to the voter", met.Load)
	lead := c.leader()
	for range 3 {
		if err := lead.n.HandOver(t.Context(), busy.cfg.NodeID); err == nil {
			t.Error("the target became leader")
		}
	}
	// Proposals may be rejected until the transfer has ended, shortly after its deadline.
	within(t, raftTimeout+prompt, "the leader to accept a proposal", func() bool {
		term, _ := lead.f.current()
		got := lead.propose(term.epoch, term.base, grantOp("c"))
		return got.err == nil && !got.res.Stale
	})
}

// Leadership is not transferred to a responsive voter that lags far behind: the transfer would have to
// wait for its log.
func TestNoTransferToALaggingVoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		behind := c.nodes[0]
		for _, tn := range c.nodes {
			tn.cfg.MaxAppendEntries = 4
		}
		c.start()
		if c.leader() == behind {
			behind = c.nodes[1]
		}
		c.grant("a")
		behind.kill()
		lead := c.leader()
		term, _ := lead.f.current()
		for i := range 5 * InFlight {
			lead.propose(term.epoch, term.base, grantOp(fmt.Sprint("k", i)))
		}
		behind.opt.hook = func(op storage.Op, _ uint64, after bool) error {
			if op == storage.OpAppend && !after {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		}
		behind.start()
		had := behind.n.replica.Raft().LastIndex()
		eventually(t, "the voter to start catching up", func() bool { return behind.n.replica.Raft().LastIndex() > had+8 })
		for range 3 {
			if err := lead.n.HandOver(t.Context(), behind.cfg.NodeID); !errors.Is(err, ErrRefused) {
				t.Errorf("transfer to a lagging voter: got %v, want ErrRefused", err)
			}
		}
		if got := lead.propose(term.epoch, term.base, grantOp("b")); got.err != nil || got.res.Stale {
			t.Errorf("the leader rejected a proposal: %+v", got)
		}
	})
}

// pause is a reader that sleeps and then returns EOF.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

// One of three nodes is down, and another needs a snapshot that takes longer than the leader waits for a
// commit. Giving up leadership would only abort the snapshot, every time.
func TestQuorumThatNeedsALongSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newClusterOn(t, 3, LogStoreBolt) // unlike the WAL, bolt never serves compacted entries
		snapshotOften(c)
		for _, tn := range c.nodes {
			tn.cfg.ProposeTimeout, tn.cfg.PeerTimeout = 300*time.Millisecond, time.Minute
		}
		scriptRPCs(c).onSnapshot(func(call snapshotCall) error {
			_, err := call.send(io.MultiReader(io.LimitReader(call.data, call.size/2), pause(1500*time.Millisecond), call.data))
			return err
		})
		c.start()
		c.grant("before")
		behind, lead := c.follower(), c.leader()
		behind.kill()
		term, _ := lead.f.current()
		for i := range 3 * InFlight { // otherwise leadership would be transferred to it
			lead.propose(term.epoch, term.base, grantOp(fmt.Sprint("more", i)))
		}
		c.compact(lead)
		for _, tn := range c.running() {
			tn.kill()
		}
		lead.start()
		behind.start()
		eventually(t, "a grant", func() bool {
			for _, tn := range c.running() {
				if term, ok := tn.f.current(); ok {
					got := tn.propose(term.epoch, term.base, grantOp("after"))
					return got.err == nil && !got.res.Stale
				}
			}
			return false
		})
	})
}

// A voter may answer probes while raft cannot reach it: here it rejects every Raft connection. Leadership
// is not transferred to it, because proposals would be paused while the transfer waits for its log.
func TestNoTransferToAnUnreachableVoter(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := certtest.New(t, c.nodes[0].cfg.Logger)
		for _, tn := range c.nodes {
			tn.cfg.PeerTLS = p.Port(tn.cfg.NodeID, tn.host())
		}
		c.start()
		c.grant("a")
		deaf := c.follower()
		deaf.kill()
		c.grant("b")
		deaf.opt.handler = func(h transport.Handler) transport.Handler { return noHostsHandler{h} }
		deaf.start()
		lead := c.leaderOfRest(deaf)
		for range 3 {
			if err := lead.n.HandOver(t.Context(), deaf.cfg.NodeID); err == nil {
				t.Error("the target became leader")
			}
		}
		term, _ := lead.f.current()
		if got := lead.propose(term.epoch, term.base, grantOp("c")); got.err != nil || got.res.Stale {
			t.Errorf("the leader rejected a proposal: %+v", got)
		}
	})
}

// A follower talks only to the leader, but must know the other members' addresses when the leader and DNS
// are both gone, including addresses that changed after it started.
func TestFollowersCachePeerAddresses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("a")
		tn := c.follower()
		for range 3 { // before it follows, when it starts to, and once more
			for _, other := range c.nodes {
				if other == tn {
					continue
				}
				eventually(t, "the cached address of "+other.cfg.NodeID, func() bool { return slices.Contains(tn.n.dialer.Cached(other.cfg.PeerAddr), other.cfg.PeerAddr) })
				tn.n.dialer.Remember(other.cfg.PeerAddr, "elsewhere")
			}
		}
	})
}

// noHostsHandler knows no peer's host, so that over TLS the node rejects all Raft connections.
type noHostsHandler struct{ transport.Handler }

func (noHostsHandler) Hosts(string) (listed, reported []string) { return nil, nil }
