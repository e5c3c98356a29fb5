package transport

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// Inbound RPCs reach raft's main loop one at a time: the next is examined only after raft has answered
// the previous one. A follower's configuration and the end of its log change only in response to an RPC,
// so what deliver reads of them is still true when raft handles the request.

var (
	errNotFromLeader = errors.New("TimeoutNow ignored: this node is not a voter that follows the sender")

	// Raft computes the quorum size when a candidacy begins. If the configuration changed during the
	// candidacy, the node could win with a minority of the new voters.
	errCandidate = errors.New("this node is a candidate and must keep its configuration")
)

// Consumer implements raft.Transport. Raft calls it once.
func (t *Transport) Consumer() <-chan raft.RPC {
	go t.dispatch(t.NetworkTransport.Consumer())
	return t.incoming
}

// dispatch is the one goroutine that passes RPCs to raft's main loop.
func (t *Transport) dispatch(network <-chan raft.RPC) {
	for {
		select {
		case rpc := <-network:
			t.deliver(rpc)
		case rpc := <-t.local:
			t.deliver(rpc)
		case rpc := <-t.heartbeats:
			t.passToRaft(rpc)
		case <-t.done:
			return
		}
	}
}

// Campaign starts an election without a pre-vote, as if the leader had sent TimeoutNow. It has no effect unless
// this node is still a voter that follows that leader.
func (t *Transport) Campaign(leader raft.ServerID) {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader)}}
	select {
	case t.local <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-t.done:
	}
}

// deliver applies the workarounds for one RPC and returns when it has been answered.
func (t *Transport) deliver(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.appendEntries(rpc, req)
	case *raft.InstallSnapshotRequest:
		t.installSnapshot(rpc, req)
	case *raft.RequestPreVoteRequest:
		// Raft denies its vote to a candidate outside its own configuration, which may be out of date, and
		// while it still names a leader, even one that has timed out (the suspect rule).
		rival := string(req.ID)
		req.ID = t.state.VoterID(req.ID)
		if leader := t.state.SuspectedLeader(); leader != "" {
			req.Addr = []byte(leader) // raft only compares it with its leader's address
		}

		// Pass the request without its response channel, so that the ballot can still deny what raft has granted.
		resp := t.passToRaft(raft.RPC{Command: req})
		if vote, ok := resp.(*raft.RequestPreVoteResponse); ok && vote.Granted {
			vote.Granted = t.ballot.admitRival(rival)
			if vote.Granted {
				t.lastPreVote.setNow()
			}
		}
		if resp != nil {
			rpc.Respond(resp, nil)
		}
	case *raft.RequestVoteRequest:
		// The same two workarounds as for a pre-vote. Raft ignores its leader if the vote is for a leadership transfer.
		candidate := raft.ServerID(req.ID)
		req.ID = t.state.VoterID(req.ID)
		req.LeadershipTransfer = req.LeadershipTransfer || t.state.SuspectedLeader() != ""

		resp := t.passToRaft(rpc)
		if vote, ok := resp.(*raft.RequestVoteResponse); ok && vote.Granted {
			t.ballot.support(candidate)
		}
	case *raft.TimeoutNowRequest:
		// The request has no term and raft obeys it unconditionally. A delayed one would depose a later
		// leader, or make a removed node campaign.
		if !t.state.VotesUnder(raft.ServerID(req.ID)) {
			rpc.Respond(&raft.TimeoutNowResponse{}, errNotFromLeader)
			return
		}
		t.passToRaft(rpc)
	default:
		t.passToRaft(rpc)
	}
}

// passToRaft hands an RPC to raft's main loop, waits for the response, forwards it to the sender, if the RPC has a
// response channel, and returns it. It returns nil if the node stops first.
func (t *Transport) passToRaft(rpc raft.RPC) any {
	sender := rpc.RespChan
	rpc.RespChan = t.responses
	select {
	case t.incoming <- rpc:
	case <-t.done:
		return nil
	}

	select {
	case resp := <-t.responses:
		if sender != nil {
			sender <- resp // buffered by raft's transport
		}
		return resp.Response
	case <-t.done:
		return nil
	}
}

// appendEntries delivers an AppendEntries request other than a heartbeat.
func (t *Transport) appendEntries(rpc raft.RPC, req *raft.AppendEntriesRequest) {
	// A candidate must not receive entries; see errCandidate. AppendEntries of its term ends the candidacy, unless that
	// began with TimeoutNow. A heartbeat has the same effect without entries, so it shows which case this is.
	if req.Term == t.state.Term() && t.state.IsCandidate() {
		t.passToRaft(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}})
		if t.state.IsCandidate() {
			rpc.Respond(&raft.AppendEntriesResponse{}, errCandidate)
			return
		}
	}

	t.prepareAppend(req)
	resp := t.passToRaft(rpc)
	if result, ok := resp.(*raft.AppendEntriesResponse); ok && result.Success {
		t.log.CheckConfiguration()
	}
}

// prepareAppend records the arrival of a request, and rewrites it where raft would mishandle it.
func (t *Transport) prepareAppend(req *raft.AppendEntriesRequest) {
	t.leaderCommit.Store(req.LeaderCommitIndex)
	t.lastAppend.setNow()

	// Raft commits up to its own last index. The request only proves that the logs match up to its last
	// entry: beyond that may be entries of an earlier term that the leader is about to overwrite.
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))

	// Raft cannot compare entries that only the snapshot holds. It would reject the request, and the leader
	// would send the snapshot again, forever. Those entries are committed, so they match the log of any
	// leader whose term raft accepts.
	if snapshot := t.log.SnapshotIndex(); req.PrevLogEntry <= snapshot {
		inSnapshot := min(snapshot-req.PrevLogEntry, uint64(len(req.Entries)))
		req.Entries = req.Entries[inSnapshot:]
		req.PrevLogEntry = 0 // makes raft skip the comparison
		req.PrevLogTerm = 0
	}
}

// installSnapshot keeps a stale snapshot from raft, which would install it and delete later entries that
// this node has acknowledged. The leader is told that it succeeded and continues after the snapshot.
func (t *Transport) installSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	rpc.Reader = &stallGuard{rpc.Reader, t.stallTimeout, func() { t.disconnect(raft.ServerID(req.ID)) }}

	// A request of an earlier term is left to raft, which rejects it.
	stale := req.Term >= t.state.Term() && t.log.HasEntry(req.LastLogIndex, req.LastLogTerm)
	if stale {
		// The leader reads the response only after it has sent all data. Other RPCs need not wait for that.
		go func() {
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: req.Term, Success: err == nil}, err)
		}()
		return
	}

	rpc.Reader = t.log.TrackReceive(rpc.Reader)
	// If this node finished a snapshot of its own after the installation, the snapshot index would move backwards.
	t.log.WithoutOwnSnapshot(t.done, func() {
		resp := t.passToRaft(rpc)
		if result, ok := resp.(*raft.InstallSnapshotResponse); ok && result.Success {
			t.log.CheckConfiguration()
		}
	})
}

// stallGuard closes the connection when one read of a snapshot takes too long. Raft reads the snapshot in
// its main loop. If the leader's machine vanished, TCP would wait for minutes and this node could not vote.
type stallGuard struct {
	io.Reader
	timeout    time.Duration
	disconnect func()
}

func (g *stallGuard) Read(b []byte) (int, error) {
	timer := time.AfterFunc(g.timeout, g.disconnect)
	defer timer.Stop()
	return g.Reader.Read(b)
}

// SetHeartbeatHandler implements raft.Transport and discards raft's handler. That handler runs outside the
// main loop and can change the term and the role under it, so that a deposed leader writes an entry with
// its successor's term (hashicorp/raft#695).
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.handleHeartbeat)
}

// handleHeartbeat acknowledges a heartbeat of the current term at once, so that a follower's slow fsync does
// not cost the leader its lease. The response only states the follower's term. Raft sees the heartbeat when
// its main loop is free, and answers those of other terms itself.
func (t *Transport) handleHeartbeat(rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || req.Term != t.state.Term() {
		select {
		case t.heartbeats <- rpc:
		case <-t.done:
		}
		return
	}

	t.lastHeartbeat.setNow()
	header := raft.RPCHeader{ProtocolVersion: req.ProtocolVersion}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: req.Term, Success: true}, nil)

	// Raft must still see the heartbeat, or it would time out. The copy has no response channel.
	select {
	case t.heartbeats <- raft.RPC{Command: req}:
	default: // one is already queued
	}
}
