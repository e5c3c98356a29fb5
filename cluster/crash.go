package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// When a leader's process dies, its connections close and its port refuses. A follower that sees both reports
// the crash in its probe responses. Once a quorum reports it, the most up-to-date voter campaigns without
// waiting for the heartbeat timeout.
//
// The reports take the place of the pre-vote. A follower with an open connection from the leader never reports
// a crash, so a leader that a quorum hears is not deposed, and a wrong suspicion changes no Raft state.

// crashPollInterval is how often a follower that has seen a crash asks the other voters.
const crashPollInterval = 5 * time.Millisecond

// peerConnections is what a crashDetector needs of a transport.Stream.
type peerConnections interface {
	Disconnects() <-chan struct{}
	ConnectedFrom(raft.ServerID) bool
	Probe(ctx context.Context, node, hostport string) (transport.ProbeResponse, error)
}

// crashDetector starts an election as soon as a quorum has seen the leader crash.
type crashDetector struct {
	self             serverid.Name
	heartbeatTimeout time.Duration
	log              *slog.Logger
	raft             raftView
	conns            peerConnections
	probes           voterProbes
	campaign         func(leader raft.ServerID)

	crashed atomic.Pointer[raft.ServerID] // see crashedLeader
}

// run checks for a crash whenever a peer's connection closes.
func (d *crashDetector) run(ctx context.Context) {
	for {
		select {
		case <-d.conns.Disconnects():
			d.replaceCrashedLeader(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// replaceCrashedLeader returns when the leader proves alive, an election begins, or the heartbeat timeout has
// passed and raft takes over.
func (d *crashDetector) replaceCrashedLeader(ctx context.Context) {
	term := d.raft.term()
	addr, id := d.raft.leader()
	if id == "" || id == d.self.ID() || !d.raft.votesUnder(id) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d.heartbeatTimeout)
	defer cancel()
	defer d.crashed.Store(nil)
	// The leader is checked again after each poll, in case one proxy carries all links and has just come back.
	for first := false; d.hasCrashed(ctx, raft.Server{ID: id, Address: addr}, term); {
		if first {
			d.log.Warn("a quorum has seen the leader crash, starting an election", "leader", nodeID(id))
			d.campaign(id)
			return
		}
		d.crashed.Store(&id)
		if first = d.campaignsFirst(ctx, id, term); !first {
			time.Sleep(crashPollInterval)
		}
	}
}

// hasCrashed reports whether the leader of the current term has no connection to this node, and either refuses
// one or has restarted. Silence is not evidence.
func (d *crashDetector) hasCrashed(ctx context.Context, leader raft.Server, term uint64) bool {
	_, peer, err := serverPeer(leader)
	if err != nil || d.raft.term() != term || d.conns.ConnectedFrom(leader.ID) {
		return false
	}
	resp, err := d.conns.Probe(ctx, peer.ID, peer.Addr)
	restarted := err == nil && resp.Term == term && resp.LeaderID == ""
	return restarted || errors.Is(err, syscall.ECONNREFUSED) || err != nil && ctx.Err() == nil && secure.IsHangup(err)
}

// crashedLeader returns the leader whose crash this node reports, or "". Raft closes a connection only after it
// has handled the last RPC on it, so the log does not change while a crash is reported.
func (d *crashDetector) crashedLeader() raft.ServerID {
	if id := d.crashed.Load(); id != nil && !d.conns.ConnectedFrom(*id) {
		return *id
	}
	return ""
}

// campaignsFirst reports whether a quorum has seen the leader crash and no voter that answers is a better
// candidate. All voters rank the candidates alike, which avoids a split vote.
func (d *crashDetector) campaignsFirst(ctx context.Context, leader raft.ServerID, term uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, d.heartbeatTimeout/4) // another voter may be silent
	defer cancel()
	own, witnesses := d.probes.answer(), 1
	own.Server = d.self
	for _, v := range d.probes.otherVoters(ctx, func(id raft.ServerID) bool { return id != leader }) {
		if v.resp.Term > term || betterCandidate(v.resp, own) {
			return false
		}
		if v.resp.Term == term && v.resp.Crashed == string(leader) {
			witnesses++
		}
	}
	return witnesses > d.raft.voters()/2
}

// betterCandidate prefers the longer log, which the other node must vote for, and then a node that is not slow.
func betterCandidate(a, b transport.ProbeResponse) bool {
	if a.LastIndex != b.LastIndex {
		return a.LastIndex > b.LastIndex
	}
	if a.Slow != b.Slow {
		return b.Slow
	}
	return a.Server.Node < b.Server.Node
}
