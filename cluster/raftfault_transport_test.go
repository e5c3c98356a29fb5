package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// faultyTransport is between one node's raft and its Transport. It shows the checker what
// raft sends, and applies the network's faults.
type faultyTransport struct {
	*transport.Transport
	network *faultyNetwork
	check   *raftChecker
	self    string
	term    func() uint64 // this node's current term
}

// faultyRPC is one call.
type faultyRPC struct {
	kind    rpcKind
	id      raft.ServerID
	target  raft.ServerAddress
	summary string                         // for the log
	send    func(raft.ServerAddress) error // through Transport, into the caller's response
	replay  func() error                   // a copy, straight onto the wire; nil if it must not be sent
}

func nodeIDOf(id raft.ServerID) string {
	name, _ := serverid.ParseID(id) // raft has only IDs that a node made
	return name.Node
}

func (t *faultyTransport) call(rpc faultyRPC) error {
	n, to := t.network, nodeIDOf(rpc.id)
	action := n.decide(t.self, to, rpc.kind)
	if action != actDeliver {
		n.covered.add("rpc: " + string(action))
	}
	if (action == actHold || action == actDuplicate) && rpc.replay != nil {
		n.hold(t.self, rpc)
	}
	switch action {
	case actDropRequest, actHold:
		return rpc.send(unreachableAddr)
	case actDropResponse:
		return errors.Join(rpc.send(rpc.target), errResponseDropped)
	case actDelay:
		sleep.For(n.faults, n.upTo(longestDelay))
		defer sleep.For(n.faults, n.upTo(longestDelay))
	}
	if rpc.kind == rpcVote {
		n.signal(to, onVoteRequest)
	}
	return rpc.send(rpc.target)
}

func (t *faultyTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	rpc := faultyRPC{kind: rpcAppend, id: id, target: target}
	rpc.send = func(addr raft.ServerAddress) error {
		err := t.Transport.AppendEntries(id, addr, req, resp)
		if err == nil {
			t.network.reached(nodeIDOf(id), req.Term)
		}
		return err
	}
	if transport.IsHeartbeat(req) {
		rpc.kind = rpcHeartbeat
	}
	// A deposed leader may have read its successor's entries into the request. Transport does
	// not send such a request, so the network cannot have a copy of it.
	if rpc.kind == rpcHeartbeat || t.term() == req.Term {
		t.check.sentEntries(req)
		rpc.summary = fmt.Sprintf("term %d, %d entries after %d, commit %d", req.Term, len(req.Entries), req.PrevLogEntry, req.LeaderCommitIndex)
		saved := *req // raft reuses the request
		saved.Entries = slices.Clone(req.Entries)
		rpc.replay = func() error {
			return t.NetworkTransport.AppendEntries(id, target, &saved, new(raft.AppendEntriesResponse))
		}
	}
	return t.call(rpc)
}

func (t *faultyTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	body, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	t.check.sentSnapshot(req)
	saved, to := *req, nodeIDOf(id)
	type installer func(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error
	install := func(via installer, addr raft.ServerAddress, resp *raft.InstallSnapshotResponse) error {
		req := saved
		err := via(id, addr, &req, resp, io.MultiReader(bytes.NewReader(body[:len(body)/2]), snapshotGap{t, to}, bytes.NewReader(body[len(body)/2:])))
		if err == nil && resp.Success {
			t.check.acceptedSnapshot(id, saved.LastLogIndex)
			t.network.log.Info("snapshot accepted", "from", t.self, "to", to, "index", saved.LastLogIndex)
			t.network.covered.add(coverSnapshots)
			t.network.signal(to, onSnapshotInstalled)
		}
		return err
	}
	return t.call(faultyRPC{
		kind: rpcSnapshot, id: id, target: target, summary: fmt.Sprintf("term %d, index %d", req.Term, req.LastLogIndex),
		send: func(addr raft.ServerAddress) error { return install(t.Transport.InstallSnapshot, addr, resp) },
		replay: func() error {
			return install(t.NetworkTransport.InstallSnapshot, target, new(raft.InstallSnapshotResponse))
		},
	})
}

// snapshotGap is an empty reader in the middle of a snapshot. It pauses the transfer while the
// receiver's main loop waits for the rest, and breaks it off if the link has failed meanwhile.
type snapshotGap struct {
	t  *faultyTransport
	to string
}

func (g snapshotGap) Read([]byte) (int, error) {
	n := g.t.network
	pause := n.upTo(n.plan.snapshotPause)
	sleep.For(n.faults, pause/2)
	n.signal(g.to, onSnapshotArriving)
	sleep.For(n.faults, pause/2)
	if n.decide(g.t.self, g.to, rpcSnapshot) == actDropRequest {
		n.covered.add("snapshots broken off")
		return 0, io.ErrUnexpectedEOF
	}
	return 0, io.EOF
}

func (t *faultyTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	saved := *req
	note := func(resp *raft.RequestVoteResponse, err error) error {
		if err == nil && resp.Granted {
			t.check.voted(id, saved.Term, raft.ServerID(saved.ID))
		}
		return err
	}
	return t.call(faultyRPC{
		kind: rpcVote, id: id, target: target, summary: fmt.Sprint("term ", req.Term),
		send: func(addr raft.ServerAddress) error {
			return note(resp, t.Transport.RequestVote(id, addr, req, resp))
		},
		replay: func() error {
			resp := new(raft.RequestVoteResponse)
			return note(resp, t.NetworkTransport.RequestVote(id, target, &saved, resp))
		},
	})
}

func (t *faultyTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	saved := *req
	return t.call(faultyRPC{
		kind: rpcPreVote, id: id, target: target,
		send: func(addr raft.ServerAddress) error { return t.Transport.RequestPreVote(id, addr, req, resp) },
		replay: func() error {
			return t.NetworkTransport.RequestPreVote(id, target, &saved, new(raft.RequestPreVoteResponse))
		},
	})
}

func (t *faultyTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	saved := *req
	return t.call(faultyRPC{
		kind: rpcTimeoutNow, id: id, target: target,
		send:   func(addr raft.ServerAddress) error { return t.Transport.TimeoutNow(id, addr, req, resp) },
		replay: func() error { return t.NetworkTransport.TimeoutNow(id, target, &saved, new(raft.TimeoutNowResponse)) },
	})
}
