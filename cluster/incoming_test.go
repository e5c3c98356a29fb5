package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// A heartbeat may be answered beside raft's main loop only where it changes neither term
// nor role.
func TestHeartbeatsThatChangeSomethingGoThroughTheMainLoop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, heartbeatsAndTheMainLoop) // in real time a test that stands still would pass for a busy main loop
}

func heartbeatsAndTheMainLoop(t *testing.T) {
	p := newPeerTransport(nil, 250*time.Millisecond, nil, nodeSide{})
	p.follows = func(term uint64) bool { return term == 7 }
	lately := true
	p.lately = func() bool { return lately }
	beside := 0
	answer := p.heartbeats(func(raft.RPC) { beside++ })
	answer(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 7}})
	if beside != 1 {
		t.Error("a heartbeat of the leader that is followed had to wait")
	}
	passed := make(chan struct{})
	go func() {
		defer close(passed)
		answer(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 8}})
	}()
	select {
	case rpc := <-p.incoming:
		<-passed
		if rpc.Command.(*raft.AppendEntriesRequest).Term != 8 || beside != 1 {
			t.Errorf("%+v, and %d were answered beside the main loop", rpc.Command, beside)
		}
	case <-passed:
		t.Error("the first heartbeat of another leader did not go through the main loop")
	}
	// After a silence the main loop may be about to campaign, unless it is busy with the disk.
	lately = false
	if answer(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 7}}); beside != 2 {
		t.Error("a leader was not answered while the main loop was busy")
	}
	go answer(raft.RPC{Command: &raft.AppendEntriesRequest{Term: 7}})
	if rpc := <-p.incoming; rpc.Command == nil || beside != 2 {
		t.Error("a heartbeat after a silence was answered beside a main loop that could take it")
	}
}

// A message says that what it compares or brings is what the leader has, and nothing of what this
// node may have behind that.
func TestCommitIndexReachesNoFartherThanTheMessage(t *testing.T) {
	t.Parallel()
	p := newPeerTransport(nil, time.Second, nil, nodeSide{})
	p.covers, p.gone = func(index uint64) bool { return index == 20 }, func() bool { return false }
	for _, c := range []struct {
		prev    uint64
		entries int
		commit  uint64
		want    uint64
	}{{10, 0, 12, 10}, {10, 1, 12, 11}, {10, 3, 12, 12}, {20, 1, 30, 21}, {0, 2, 5, 2}} {
		req := &raft.AppendEntriesRequest{PrevLogEntry: c.prev, LeaderCommitIndex: c.commit}
		for i := range c.entries {
			req.Entries = append(req.Entries, &raft.Log{Index: c.prev + uint64(i) + 1})
		}
		if p.prepare(raft.RPC{Command: req}); req.LeaderCommitIndex != c.want {
			t.Errorf("%+v: raft is told that %d is committed", c, req.LeaderCommitIndex)
		}
		if p.committed.Load() != c.commit {
			t.Errorf("%+v: %d entries count as committed elsewhere", c, p.committed.Load())
		}
	}
}

func TestFollows(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	for _, tn := range c.nodes {
		r := tn.n.raft.Load()
		term, leads := r.CurrentTerm(), tn == c.leader()
		if tn.n.follows(term) == leads || tn.n.follows(term+1) || tn.n.follows(term-1) {
			t.Errorf("%s, leader: %v, term %d: it follows in %v, %v, %v", tn.cfg.NodeID, leads, term,
				tn.n.follows(term-1), tn.n.follows(term), tn.n.follows(term+1))
		}
	}
}

// A node that misses its leader, and only that, votes as if it had none; and it leaves the
// field to whom it has let go ahead.
func TestMissedLeaderHoldsUpNoElection(t *testing.T) {
	t.Parallel()
	missed := raft.ServerAddress("")
	done := make(chan struct{})
	defer close(done)
	p := newPeerTransport(nil, time.Second, done, nodeSide{})
	p.birth = p.birth.Add(-time.Hour)
	p.missing = func() raft.ServerAddress { return missed }
	p.eligible = func(candidate []byte) []byte { return candidate }
	ask := func(granted bool) *raft.RequestPreVoteRequest {
		req := &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n2")}}
		answer := make(chan raft.RPCResponse, 1)
		rpc := p.prepare(raft.RPC{Command: req, RespChan: answer})
		rpc.Respond(&raft.RequestPreVoteResponse{Granted: granted}, nil)
		if a := <-answer; a.Response.(*raft.RequestPreVoteResponse).Granted != granted {
			t.Errorf("granted: %v, and the answer was %+v", granted, a)
		}
		return req
	}
	for _, missed = range []raft.ServerAddress{"", "n1"} {
		unled := missed != ""
		if by := ask(false).Addr; string(by) == "n1" != unled {
			t.Errorf("leader missed: %q; a vote was asked for by %s", missed, by)
		}
		vote := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{Addr: []byte("n2")}}
		if p.prepare(raft.RPC{Command: vote}); vote.LeadershipTransfer != unled || string(vote.Addr) != "n2" {
			t.Errorf("leader missed: %q; %+v", missed, vote)
		}
		if p.backedFor() < time.Minute {
			t.Error("a candidate was backed that did not get a vote")
		}
	}
	if ask(true); p.backedFor() > time.Minute {
		t.Error("a candidate that got its vote is not backed")
	}
}

func TestMissing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	c.grant("a")
	leader := c.leader()
	for _, tn := range c.nodes {
		// Whoever leads hears no leader, and is none to be missed.
		want := raft.ServerAddress("")
		if tn != leader {
			want = leader.n.id.self.at(leader.n.addr)
		}
		if got := tn.n.missing(0); got != want {
			t.Errorf("%s misses %q, not %q", tn.cfg.NodeID, got, want)
		}
		if got := tn.n.missing(time.Hour); got != "" {
			t.Errorf("%s misses %q after less than an hour", tn.cfg.NodeID, got)
		}
	}
}
