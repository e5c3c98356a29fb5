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

	"github.com/holdfast-lock/holdfast/cluster/internal/certtest"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// A voter that was down while the members changed knows neither who came nor who went. Its vote
// counts all the same: here no leader can be elected without it.
func TestVoterThatMissedAChangeOfMembersVotes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	first, second, absent := c.nodes[0], c.nodes[1], c.nodes[2]
	absent.kill()
	added := c.join("n4").start()
	c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", added.cfg.PeerAddr) })
	eventually(t, "n4 votes", func() bool { own, _ := added.n.ownServer(); return own.Suffrage == raft.Voter && own.ID != "" })
	c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, "n1") })
	eventually(t, "n4 knows that n1 is gone", func() bool { return len(added.n.Status().Members) == 3 })
	first.kill()
	second.kill()
	absent.start()
	c.grant("b")
}

// A node that was removed while it was down comes back when a vote is all that the others lack. It
// takes itself for a member, and gets no vote for its log; they get none of it, and the term stays.
func TestRemovedNodeIsNotElectedForLackOfOthers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	lead, gone := c.leader(), c.follower()
	gone.kill()
	c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, gone.cfg.NodeID) })
	eventually(t, "both know that it is gone", func() bool {
		return !slices.ContainsFunc(c.running(), func(tn *testNode) bool { return len(tn.n.Status().Members) != 2 })
	})
	lead.kill()
	left := c.running()[0]
	term := left.n.raft.Load().CurrentTerm()
	gone.start()
	eventually(t, "it asks for a vote and is denied it", func() bool {
		return left.lines.has("rejecting pre-vote request since our last")
	})
	if now := left.n.raft.Load().CurrentTerm(); now != term || gone.n.raft.Load().CurrentTerm() > term {
		t.Errorf("term %d after %d; the removed node is in %d", now, term, gone.n.raft.Load().CurrentTerm())
	}
	lead.start()
	if c.leaderOfRest(nil) == gone {
		t.Error("the removed node leads")
	}
	c.waits(gone, "this node was removed")
}

// With TLS a node lets in whose certificate is that of a node it has heard of. One that was away,
// or lost its disk, hears of a leader that came meanwhile from those it knows.
func TestLeaderThatCameMeanwhileIsLetInOverTLS(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprintf("lost disk=%v", lost), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3).steady()
			p := certtest.New(t, c.nodes[0].cfg.Logger)
			for _, tn := range c.nodes {
				tn.cfg.PeerTLS = p.Port(tn.cfg.NodeID, "127.0.0.1")
			}
			c.start()
			c.grant("a")
			absent := c.nodes[2]
			absent.kill()
			added := c.join("n4")
			added.cfg.PeerTLS = p.Port("n4", "127.0.0.1")
			added.start()
			for _, change := range []func(context.Context, *Node) error{
				func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n4", added.cfg.PeerAddr) },
				func(ctx context.Context, n *Node) error { return n.HandOver(ctx, "n4") },
			} {
				c.change(change)
				eventually(t, "n4 votes", func() bool { own, _ := added.n.ownServer(); return own.Suffrage == raft.Voter && own.ID != "" })
			}
			c.grant("b")
			if lost {
				absent.wipe()
			}
			absent.start()
			eventually(t, "it has caught up", func() bool { return absent.n.Ready() == nil })
			if c.leader() != added {
				t.Error("another node leads: the test proves nothing")
			}
			c.voters(c.nodes...)
		})
	}
}

// Nor is it to one that answers and is busy with its disk: raft would not only wait for it but take no
// entry meanwhile, the second time it was asked.
func TestBusyVoterIsOfferedNoLeadership(t *testing.T) {
	t.Parallel()
	t.Run("busy before the first offer", func(t *testing.T) { offerToABusyVoter(t, 0) })
	t.Run("busy during the first offer", func(t *testing.T) { offerToABusyVoter(t, raftTimeout/3) })
}

// tardy sends log messages to one peer late.
type tardy struct {
	*transport.Transport
	to  *atomic.Value // raft.ServerID
	by  time.Duration
	met *atomic.Bool // there was such a message
}

func (d tardy) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) > 0 && d.to.Load() == id {
		d.met.Store(true)
		time.Sleep(d.by)
	}
	return d.Transport.AppendEntries(id, to, args, resp)
}

func offerToABusyVoter(t *testing.T, late time.Duration) {
	t.Parallel()
	var slow atomic.Value
	var met atomic.Bool
	c := newCluster(t, 3)
	hooks := map[*testNode]*armed{}
	for _, tn := range c.nodes {
		hooks[tn] = &armed{}
		tn.opt.hook, tn.cfg.StoreTimeout, tn.cfg.PeerTimeout = hooks[tn].call, time.Minute, time.Minute
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return tardy{p, &slow, late, &met} }
	}
	c.start()
	c.grant("a")
	busy, release := c.follower(), make(chan struct{})
	defer close(release)
	eventually(t, "it has all entries", func() bool { _, a := busy.n.Table().Lookup("a"); return a })
	slow.Store(busy.n.id.Self.ID())
	hooks[busy].arm(func(op storage.Op, _ uint64, after bool) error {
		if op == storage.OpAppend && !after {
			<-release
		}
		return nil
	})
	c.grant("b")
	eventually(t, "raft is sending it an entry", met.Load)
	lead := c.leader()
	for range 3 {
		if err := lead.n.HandOver(t.Context(), busy.cfg.NodeID); err == nil {
			t.Error("it leads")
		}
	}
	// Raft refuses entries until the transfer's goroutine has ended, a little after its time.
	eventually(t, "the leader takes an entry", func() bool {
		term, _ := lead.f.current()
		got := lead.propose(term.epoch, term.base, grantOp("c"))
		return got.err == nil && !got.res.Stale
	})
}

// Nor is it to one that answers everything at once, and is far behind: raft would wait for its log.
func TestVoterThatIsBehindIsOfferedNoLeadership(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).steady()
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
	had := behind.n.raft.Load().LastIndex()
	eventually(t, "it is on its way", func() bool { return behind.n.raft.Load().LastIndex() > had+8 })
	for range 3 {
		if err := lead.n.HandOver(t.Context(), behind.cfg.NodeID); !errors.Is(err, ErrRefused) {
			t.Errorf("it is to lead: %v", err)
		}
	}
	if got := lead.propose(term.epoch, term.base, grantOp("b")); got.err != nil || got.res.Stale {
		t.Errorf("the leader takes no entry: %+v", got)
	}
}

// dribbling sends snapshots slowly.
type dribbling struct {
	*transport.Transport
	takes time.Duration
}

func (d dribbling) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	half := io.LimitReader(data, args.Size/2)
	return d.Transport.InstallSnapshot(id, to, args, resp, io.MultiReader(half, pause(d.takes), data))
}

// pause is a reader that has nothing, after a while.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

// Of three nodes one is down, and another needs a snapshot that takes longer than the leader waits for an entry. To
// give up leadership then would only cut the snapshot off, each time anew.
func TestQuorumThatNeedsALongSnapshot(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, 3, LogStoreBolt) // whose leader has no entries that it deleted
	snapshotOften(c)
	for _, tn := range c.nodes {
		tn.cfg.ProposeTimeout, tn.cfg.PeerTimeout = 300*time.Millisecond, time.Minute
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return dribbling{p, 1500 * time.Millisecond} }
	}
	c.start()
	c.grant("before")
	behind, lead := c.follower(), c.leader()
	behind.kill()
	term, _ := lead.f.current()
	for i := range 3 * InFlight { // or leadership would be handed to it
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
}

// A voter may answer, and raft not reach it: here it takes everybody for a stranger. Leadership
// is not offered to it: raft would wait for its log, and take no entry for as long.
func TestUnreachableVoterIsOfferedNoLeadership(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	p := certtest.New(t, c.nodes[0].cfg.Logger)
	for _, tn := range c.nodes {
		tn.cfg.PeerTLS = p.Port(tn.cfg.NodeID, "127.0.0.1")
	}
	c.start()
	c.grant("a")
	deaf := c.follower()
	deaf.kill()
	c.grant("b")
	deaf.opt.handler = func(h transport.Handler) transport.Handler { return unlisting{h} }
	deaf.start()
	lead := c.leaderOfRest(deaf)
	for range 3 {
		if err := lead.n.HandOver(t.Context(), deaf.cfg.NodeID); err == nil {
			t.Error("it leads")
		}
	}
	eventually(t, "an entry is committed", func() bool {
		term, _ := lead.f.current()
		got := lead.propose(term.epoch, term.base, grantOp("c"))
		return got.err == nil && !got.res.Stale
	})
}

// Who follows speaks to the leader alone, and needs to know where the others are when that one and the
// name servers are gone: also those that have got a new address since it was started.
func TestFollowersKnowWhereTheOthersAre(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	tn := c.follower()
	for range 3 { // before it follows, when it begins to, and again
		for _, other := range c.nodes {
			if other == tn {
				continue
			}
			eventually(t, "the place of "+other.cfg.NodeID, func() bool { return slices.Contains(tn.n.dialer.Cached(other.cfg.PeerAddr), other.cfg.PeerAddr) })
			tn.n.dialer.Remember(other.cfg.PeerAddr, "elsewhere")
		}
	}
}

// unlisting knows no peer's host, so that over TLS the node rejects all Raft connections.
type unlisting struct{ transport.Handler }

func (unlisting) Hosts(string) (listed, reported []string) { return nil, nil }
