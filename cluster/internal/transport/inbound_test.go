package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// inbound is a transport whose network and main loop are played by the test. It needs a synctest bubble.
type inbound struct {
	*Transport
	node    *fakeNode
	network chan raft.RPC
}

func newInbound(t *testing.T) *inbound {
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	node := &fakeNode{term: 7}
	in := &inbound{node.transport(nil, done), node, make(chan raft.RPC, 8)}
	go in.dispatch(in.network)
	return in
}

// receive delivers a request from the network and returns where its response arrives.
func (in *inbound) receive(req any) <-chan raft.RPCResponse {
	resp := make(chan raft.RPCResponse, 1)
	in.network <- raft.RPC{Command: req, Reader: bytes.NewReader([]byte("data")), RespChan: resp}
	synctest.Wait()
	return resp
}

// next returns the RPC that is offered to the main loop, if there is one.
func (in *inbound) next() (raft.RPC, bool) {
	synctest.Wait()
	select {
	case rpc := <-in.incoming:
		return rpc, true
	default:
		return raft.RPC{}, false
	}
}

func appendRequest(prev uint64, entries int, commit uint64) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: prev, PrevLogTerm: min(prev, 1), LeaderCommitIndex: commit}
	for i := range uint64(entries) {
		req.Entries = append(req.Entries, &raft.Log{Index: prev + i + 1})
	}
	return req
}

func TestRPCIsPreparedAfterThePreviousOneWasAnswered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		in := newInbound(t)
		in.node.snapshot = 10
		installed := in.receive(&raft.InstallSnapshotRequest{Term: 7, LastLogIndex: 50})
		install, _ := in.next()
		in.receive(appendRequest(10, 5, 15))
		if rpc, ok := in.next(); ok {
			t.Fatalf("%+v was passed on during the installation", rpc.Command)
		}
		in.node.snapshot = 50
		install.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
		if resp := <-installed; !resp.Response.(*raft.InstallSnapshotResponse).Success {
			t.Errorf("the sender got %+v", resp)
		}
		if rpc, ok := in.next(); !ok || len(rpc.Command.(*raft.AppendEntriesRequest).Entries) != 0 {
			t.Errorf("raft got entries that the new snapshot covers: %+v", rpc.Command)
		}
	})
}

func TestPrepareAppend(t *testing.T) {
	t.Parallel()
	p := (&fakeNode{snapshot: 20}).transport(nil, nil)
	for _, c := range []struct {
		prev    uint64
		entries int
		commit  uint64

		wantPrev, wantCommit uint64
		wantEntries          []uint64
	}{
		{30, 0, 32, 30, 30, nil},
		{30, 1, 32, 30, 31, []uint64{31}},
		{30, 3, 32, 30, 32, []uint64{31, 32, 33}},
		{21, 1, 30, 21, 22, []uint64{22}},
		{20, 1, 30, 0, 21, []uint64{21}},
		{18, 4, 30, 0, 22, []uint64{21, 22}},
		{0, 2, 5, 0, 2, nil},
	} {
		req := appendRequest(c.prev, c.entries, c.commit)
		p.prepareAppend(req)
		var entries []uint64
		for _, l := range req.Entries {
			entries = append(entries, l.Index)
		}
		if req.PrevLogEntry != c.wantPrev || req.LeaderCommitIndex != c.wantCommit || !slices.Equal(entries, c.wantEntries) {
			t.Errorf("%+v: raft gets prev %d, commit %d, entries %v", c, req.PrevLogEntry, req.LeaderCommitIndex, entries)
		}
		if p.leaderCommit.Load() != c.commit {
			t.Errorf("%+v: the leader's commit index is recorded as %d", c, p.leaderCommit.Load())
		}
	}
}

func TestOnlyHeartbeatsOfTheCurrentTermBypassTheMainLoop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		in := newInbound(t)
		heartbeat := func(term uint64) <-chan raft.RPCResponse {
			resp := make(chan raft.RPCResponse, 1)
			go in.handleHeartbeat(raft.RPC{Command: &raft.AppendEntriesRequest{Term: term}, RespChan: resp})
			synctest.Wait()
			return resp
		}
		for _, term := range []uint64{6, 8} {
			resp := heartbeat(term)
			rpc, ok := in.next()
			if len(resp) != 0 || !ok {
				t.Fatalf("a heartbeat of term %d was not left to the main loop", term)
			}
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			<-resp
		}
		in.receive(appendRequest(1, 1, 1))
		busy, _ := in.next()
		for range 3 {
			if resp := heartbeat(7); len(resp) == 0 || !(<-resp).Response.(*raft.AppendEntriesResponse).Success {
				t.Fatal("a heartbeat was not acknowledged while the main loop was busy")
			}
		}
		busy.Respond(&raft.AppendEntriesResponse{}, nil)
		if rpc, ok := in.next(); !ok || !IsHeartbeat(rpc.Command.(*raft.AppendEntriesRequest)) {
			t.Error("raft did not get a heartbeat to reset its election timer")
		}
	})
}

// loopback is a raft.StreamLayer on the network of the test's bubble, without a Stream's handshake.
type loopback struct {
	net.Listener
	t *testing.T
}

func (l loopback) Dial(addr raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	return bubble.Network(l.t).Host(bubble.Loopback).Dial(l.t.Context(), "tcp", string(addr))
}

// Raft's handler would change the term and the role outside the main loop. The heartbeats come over a connection,
// because raft's NetworkTransport is what calls the handler.
func TestRaftsHeartbeatHandlerIsNeverCalled(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		network := raft.NewNetworkTransport(loopback{bubble.Listen(t), t}, 0, time.Minute, io.Discard)
		defer network.Close()
		in := &inbound{Transport: (&fakeNode{term: 7}).transport(network, t.Context().Done())}
		in.SetHeartbeatHandler(func(rpc raft.RPC) {
			t.Errorf("raft's handler got a heartbeat of term %d", rpc.Command.(*raft.AppendEntriesRequest).Term)
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		})
		in.Consumer()

		for _, term := range []uint64{6, 7, 8} {
			heartbeat := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{Addr: []byte("leader")}, Term: term}
			answered := make(chan error, 1)
			go func() {
				answered <- network.AppendEntries("n1", network.LocalAddr(), heartbeat, new(raft.AppendEntriesResponse))
			}()
			time.Sleep(time.Second) // the heartbeat arrives while the main loop is busy

			if early := len(answered) > 0; early != (term == 7) {
				t.Errorf("a heartbeat of term %d was answered without the main loop: %v", term, early)
			}
			rpc, ok := in.next()
			if !ok {
				t.Fatalf("the main loop got no heartbeat of term %d", term)
			}
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			if err := <-answered; err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestStaleRequestsDoNotReachRaft(t *testing.T) {
	t.Parallel()
	timeoutNow := func(from string) any { return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ID: []byte(from)}} }
	for name, c := range map[string]struct {
		req     any
		reaches bool
		err     error
	}{
		"new snapshot":                 {req: &raft.InstallSnapshotRequest{Term: 7, LastLogIndex: 11}, reaches: true},
		"stale snapshot":               {req: &raft.InstallSnapshotRequest{Term: 7, LastLogIndex: 10}},
		"snapshot of a deposed leader": {req: &raft.InstallSnapshotRequest{Term: 6, LastLogIndex: 10}, reaches: true}, // raft rejects it
		"TimeoutNow of the leader":     {req: timeoutNow("leader"), reaches: true},
		"TimeoutNow of another node":   {req: timeoutNow("former leader"), err: errNotFromLeader},
	} {
		synctest.Test(t, func(t *testing.T) {
			in := newInbound(t)
			in.node.snapshot = 10
			resp := in.receive(c.req)
			if _, ok := in.next(); ok != c.reaches {
				t.Fatalf("%s: reached raft: %v", name, ok)
			}
			if !c.reaches {
				if got := <-resp; !errors.Is(got.Error, c.err) {
					t.Errorf("%s: %v", name, got.Error)
				}
			}
		})
	}
}

// Only a node that suspects its leader votes as if it had none, and it records a pre-vote that it granted.
func TestRuleSuspect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		in := newInbound(t)
		from := raft.RPCHeader{Addr: []byte("n2")}
		exchange := func(req, resp any) {
			answered := in.receive(req)
			rpc, _ := in.next()
			rpc.Respond(resp, nil)
			<-answered
			synctest.Wait()
		}
		for _, suspected := range []raft.ServerAddress{"", "n1"} {
			in.node.suspected = suspected
			preVote, vote := &raft.RequestPreVoteRequest{RPCHeader: from}, &raft.RequestVoteRequest{RPCHeader: from}
			exchange(preVote, &raft.RequestPreVoteResponse{})
			exchange(vote, &raft.RequestVoteResponse{})
			if leaderless := suspected != ""; string(preVote.Addr) == "n1" != leaderless || vote.LeadershipTransfer != leaderless || string(vote.Addr) != "n2" {
				t.Errorf("suspected leader %q: raft got %+v and %+v", suspected, preVote, vote)
			}
			if !in.LastPreVote().IsZero() {
				t.Error("a denied pre-vote was recorded as granted")
			}
		}
		if exchange(&raft.RequestPreVoteRequest{RPCHeader: from}, &raft.RequestPreVoteResponse{Granted: true}); in.LastPreVote().IsZero() {
			t.Error("a granted pre-vote was not recorded")
		}
	})
}

func TestCandidateGetsNoEntries(t *testing.T) {
	t.Parallel()
	for _, stepsDown := range []bool{true, false} { // false: it has received TimeoutNow
		synctest.Test(t, func(t *testing.T) {
			in := newInbound(t)
			in.node.candidate = true
			resp := in.receive(appendRequest(1, 1, 1))
			first, _ := in.next()
			if !IsHeartbeat(first.Command.(*raft.AppendEntriesRequest)) {
				t.Fatalf("a candidate got %+v", first.Command)
			}
			in.node.candidate = !stepsDown
			first.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			if _, delivered := in.next(); delivered != stepsDown {
				t.Fatalf("stepped down: %v, got the entries: %v", stepsDown, delivered)
			}
			if !stepsDown && !errors.Is((<-resp).Error, errCandidate) {
				t.Error("the leader got no error")
			}
		})
	}
}

// checkedLog counts the calls of CheckConfiguration.
type checkedLog struct {
	*fakeNode
	checks int
}

func (l *checkedLog) CheckConfiguration() { l.checks++ }

// Both RPCs can change a follower's configuration, so each is followed by the check for a diverged one.
func TestConfigurationIsCheckedAfterEntriesAndSnapshots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ req, resp any }{
		{appendRequest(1, 1, 1), &raft.AppendEntriesResponse{Success: true}},
		{&raft.InstallSnapshotRequest{Term: 7, LastLogIndex: 50}, &raft.InstallSnapshotResponse{Success: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			in := newInbound(t)
			log := &checkedLog{fakeNode: in.node}
			in.log = log
			in.receive(c.req)
			rpc, _ := in.next()
			if log.checks != 0 {
				t.Errorf("%T: the configuration was checked before raft answered", c.req)
			}

			rpc.Respond(c.resp, nil)
			synctest.Wait()
			if log.checks != 1 {
				t.Errorf("%T: the configuration was checked %d times", c.req, log.checks)
			}
		})
	}
}
