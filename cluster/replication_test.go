package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
)

// weighed notes the longest message of log entries.
type weighed struct {
	*transport.Transport
	most *atomic.Int64
}

func (w weighed) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := w.Transport.AppendEntries(id, target, args, resp)
	size := 0
	for _, l := range args.Entries {
		size += len(l.Data)
	}
	for most := w.most.Load(); int64(size) > most && !w.most.CompareAndSwap(most, int64(size)); most = w.most.Load() {
	}
	return err
}

// A node that is behind gets the log in pieces that a slow network and disk can take.
func TestLongEntriesComeInShortMessages(t *testing.T) {
	t.Parallel()
	var most atomic.Int64
	c := newCluster(t, 3).steady()
	for _, tn := range c.nodes {
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return weighed{p, &most} }
	}
	c.start()
	c.grant("a")
	behind := c.follower()
	behind.kill()
	lead := c.leader()
	term, _ := lead.f.current()
	for i := range 40 {
		var ops []fsm.Op
		for j := range 250 {
			ops = append(ops, grantOp(fmt.Sprintf("%d-%0400d", i, j)))
		}
		if p := lead.propose(term.epoch, term.base, ops...); p.err != nil {
			t.Fatal(p.err)
		}
	}
	behind.start()
	eventually(t, "it has caught up", func() bool { return behind.n.Ready() == nil && behind.n.Table().Len() == lead.n.Table().Len() })
	if got := most.Load(); got > transport.MaxBatchBytes || got < transport.MaxBatchBytes/2 {
		t.Errorf("the longest message had %d bytes", got)
	}
}

// starving sends a peer heartbeats, and nothing of the log.
type starving struct {
	*transport.Transport
	whom *atomic.Value
}

func (s starving) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !transport.IsHeartbeat(args) && s.whom.Load() == id {
		return errors.New("too long for the link")
	}
	return s.Transport.AppendEntries(id, to, args, resp)
}

// A follower that hears its leader and gets no log is no spare: who counts on it would stop another node.
func TestStarvingFollowerIsNotReady(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	var whom atomic.Value
	whom.Store(raft.ServerID(""))
	for _, tn := range c.nodes {
		tn.cfg.PeerTimeout = tn.cfg.ElectionTimeout
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return starving{p, &whom} }
	}
	c.start()
	c.grant("a")
	tn := c.follower()
	eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
	whom.Store(tn.n.id.Self.ID())
	eventually(t, "no longer ready", func() bool {
		err := tn.n.Ready()
		return err != nil && strings.Contains(err.Error(), "log entries do not")
	})
	whom.Store(raft.ServerID(""))
	eventually(t, "ready again", func() bool { return tn.n.Ready() == nil })
}

// Who lacks much of the log does not count where another is to be removed: all would wait for him.
func TestRemovalWaitsForWhoLags(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	var whom atomic.Value
	whom.Store(raft.ServerID(""))
	for _, tn := range c.steady().nodes {
		tn.opt.trans = func(p *transport.Transport) raft.Transport { return starving{p, &whom} }
	}
	c.start()
	c.grant("a")
	lead, lags := c.leader(), c.follower()
	other := c.nodes[slices.IndexFunc(c.nodes, func(tn *testNode) bool { return tn != lead && tn != lags })]
	whom.Store(lags.n.id.Self.ID())
	term, _ := lead.f.current()
	for range 2 * InFlight {
		if p := lead.propose(term.epoch, term.base, fsm.Op{Kind: fsm.KindTick}); p.err != nil {
			t.Fatal(p.err)
		}
	}
	if err := lead.n.RemoveMember(t.Context(), other.cfg.NodeID); !errors.Is(err, ErrRefused) {
		t.Errorf("removed: %v", err)
	}
	whom.Store(raft.ServerID(""))
	c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, other.cfg.NodeID) })
}

// A node that has lost its disk takes its own place, also in a cluster that has as many members as one may have.
func TestRoomForASuccessor(t *testing.T) {
	t.Parallel()
	var conf raft.Configuration
	for i := range maxPeers {
		name := serverid.Name{Node: fmt.Sprint("n", i), Incarnation: 1}
		conf.Servers = append(conf.Servers, raft.Server{ID: name.ID(), Address: name.At("127.0.0.1:1")})
	}
	if countOtherMembers(conf, "n3") != maxPeers-1 || countOtherMembers(conf, "new") != maxPeers {
		t.Errorf("%d and %d", countOtherMembers(conf, "n3"), countOtherMembers(conf, "new"))
	}
}
