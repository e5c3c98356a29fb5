package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
)

// However long a peer is away, raft sees one failure of its log messages: the pause
// that it makes after each grows to ten seconds, and goes on when the peer is back.
func TestPeerThatWasAwayGetsTheLogAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var leads atomic.Bool
		leads.Store(true)
		gone := errors.New("connection refused")
		done := make(chan struct{})
		p := newPeerTransport(nil, 250*time.Millisecond, done, nodeSide{leads: func(raft.ServerID) bool { return leads.Load() }})
		call := func() <-chan time.Duration {
			took, start := make(chan time.Duration, 1), time.Now()
			go func() {
				if err := p.patiently("a", gone); !errors.Is(err, gone) {
					t.Error(err)
				}
				took <- time.Since(start)
			}()
			return took
		}
		if d := <-call(); d != 0 {
			t.Errorf("a failure while heartbeats are answered takes %v", d)
		}
		p.heard("b", false)
		if d := <-call(); d != 0 {
			t.Errorf("a failure while another peer is away takes %v", d)
		}
		for name, end := range map[string]func(){
			"the peer is back": func() { p.heard("a", true) },
			"the node stops":   func() { close(done); done = nil },
			"another leads":    func() { leads.Store(false) },
		} {
			p.heard("a", false)
			leads.Store(true)
			if name != "the node stops" && done == nil {
				p.done = make(chan struct{})
			}
			took := call()
			time.Sleep(time.Hour)
			p.heard("a", false)
			end()
			if d := <-took; d < time.Hour || d > time.Hour+p.space {
				t.Errorf("%s after an hour: the call took %v", name, d)
			}
			p.heard("a", true)
		}
	})
}

// A vote is asked for until all connections that ended with a restart of the peer are used up,
// but not again where the peer takes its time.
func TestVotesAreAskedForOnConnectionsThatWork(t *testing.T) {
	t.Parallel()
	p := newPeerTransport(nil, 400*time.Millisecond, nil, nodeSide{})
	asked := 0
	if err := p.surely(func() error {
		if asked++; asked <= pooledConns {
			return io.EOF
		}
		return nil
	}); err != nil || asked != pooledConns+1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
	p.space, asked = 0, 0 // everything takes longer
	if err := p.surely(func() error { asked++; return io.EOF }); err == nil || asked != 1 {
		t.Errorf("asked %d times: %v", asked, err)
	}
}

// weighed notes the longest message of log entries.
type weighed struct {
	*peerTransport
	most *atomic.Int64
}

func (w weighed) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := w.peerTransport.AppendEntries(id, target, args, resp)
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
		tn.opt.trans = func(p *peerTransport) raft.Transport { return weighed{p, &most} }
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
	if got := most.Load(); got > maxMessage || got < maxMessage/2 {
		t.Errorf("the longest message had %d bytes", got)
	}
}

// What a leader read of its log after it was deposed is never sent.
func TestDeposedLeaderSendsNoLog(t *testing.T) {
	t.Parallel()
	p := newPeerTransport(nil, time.Second, nil, nodeSide{})
	p.term = func() uint64 { return 8 }
	if err := p.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 1}, nil); !errors.Is(err, errDeposed) {
		t.Error(err)
	}
	if err := p.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{Term: 7}, nil, nil); !errors.Is(err, errDeposed) {
		t.Error(err)
	}
}

// Messages to a peer behind a slow link get shorter until they arrive, and longer again then.
func TestMessagesFitTheLink(t *testing.T) {
	t.Parallel()
	p := newPeerTransport(nil, time.Second, nil, nodeSide{})
	for _, c := range []struct {
		err  error
		cut  bool
		want int
	}{
		{errDeposed, false, maxMessage / 2}, {errDeposed, true, maxMessage / 4}, {nil, false, maxMessage / 4},
		{nil, true, maxMessage / 2}, {nil, true, maxMessage}, {nil, true, maxMessage},
	} {
		if p.learn("n2", 3, c.cut, c.err); p.longest("n2") != c.want || p.longest("n3") != maxMessage {
			t.Errorf("after %v: %d, want %d", c.err, p.longest("n2"), c.want)
		}
	}
	for range 20 {
		p.learn("n2", 3, true, errDeposed)
	}
	if got := p.longest("n2"); got != minMessage {
		t.Errorf("at least %d", got)
	}
}

// starving sends a peer heartbeats, and nothing of the log.
type starving struct {
	*peerTransport
	whom *atomic.Value
}

func (s starving) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !isHeartbeat(args) && s.whom.Load() == id {
		return errors.New("too long for the link")
	}
	return s.peerTransport.AppendEntries(id, to, args, resp)
}

// A follower that hears its leader and gets no log is no spare: who counts on it would stop another node.
func TestStarvingFollowerIsNotReady(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	var whom atomic.Value
	whom.Store(raft.ServerID(""))
	for _, tn := range c.nodes {
		tn.cfg.PeerTimeout = tn.cfg.ElectionTimeout
		tn.opt.trans = func(p *peerTransport) raft.Transport { return starving{p, &whom} }
	}
	c.start()
	c.grant("a")
	tn := c.follower()
	eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
	whom.Store(tn.n.id.Self.ID())
	eventually(t, "no longer ready", func() bool {
		err := tn.n.Ready()
		return err != nil && strings.Contains(err.Error(), "log does not get here")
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
		tn.opt.trans = func(p *peerTransport) raft.Transport { return starving{p, &whom} }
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
	if others(conf, "n3") != maxPeers-1 || others(conf, "new") != maxPeers {
		t.Errorf("%d and %d", others(conf, "n3"), others(conf, "new"))
	}
}

func TestStaleSnapshotErrorOfAnOlderFollower(t *testing.T) {
	t.Parallel()
	var ends [2]*raft.NetworkTransport
	for i := range ends {
		trans, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		defer trans.Close()
		ends[i] = trans
	}
	leader := newPeerTransport(ends[0], time.Second, nil, nodeSide{term: func() uint64 { return 1 }})
	for text, want := range map[string]bool{
		"failed to create snapshot: this node has all that is in the snapshot": true,
		"failed to create snapshot: no space left on device":                   false,
	} {
		go func() { rpc := <-ends[1].Consumer(); rpc.Respond(&raft.InstallSnapshotResponse{}, errors.New(text)) }()
		var resp raft.InstallSnapshotResponse
		err := leader.InstallSnapshot("n2", ends[1].LocalAddr(), &raft.InstallSnapshotRequest{Term: 1}, &resp, strings.NewReader(""))
		if resp.Success != want || (err == nil) != want {
			t.Errorf("%q: success %v, error %v", text, resp.Success, err)
		}
	}
}
