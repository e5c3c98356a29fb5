package failover

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/cluster/secure"
)

// crashPollInterval is how often a follower that has seen a crash asks the other voters.
const crashPollInterval = 5 * time.Millisecond

// A CrashDetector is the crash rule. When a leader's process dies, its connections close and its port refuses. A
// follower that sees both reports the crash in its answers to probes. Once a quorum reports it, the most up-to-date
// voter campaigns without waiting for the heartbeat timeout.
//
// The reports take the place of the pre-vote. A follower with an open connection from the leader never reports a crash,
// so a leader that a quorum hears is not deposed, and a wrong report changes no Raft state.
type CrashDetector struct {
	env     *Env
	crashed atomic.Pointer[raft.ServerID] // see CrashedLeader
}

// NewCrashDetector returns the detector of a node, which must call [CrashDetector.Run].
func NewCrashDetector(env *Env) *CrashDetector { return &CrashDetector{env: env} }

// Run checks for a crash whenever a peer's connection closes, until ctx ends.
func (d *CrashDetector) Run(ctx context.Context) {
	for {
		select {
		case <-d.env.Stream.Disconnects():
			d.checkCrash(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// CrashedLeader returns the leader whose crash this node reports, or "". Raft closes a connection only after it has
// handled the last RPC on it, so the log does not change while a crash is reported.
func (d *CrashDetector) CrashedLeader() raft.ServerID {
	id := d.crashed.Load()
	if id == nil || d.env.Stream.ConnectedFrom(*id) {
		return ""
	}
	return *id
}

// checkCrash returns when the leader proves alive, an election begins, or the silence rule takes over.
func (d *CrashDetector) checkCrash(ctx context.Context) {
	term := d.env.Raft.Term()
	addr, id := d.env.Raft.Leader()
	if id == "" || id == d.env.Self.ID() || !d.env.Raft.VotesUnder(id) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d.env.HeartbeatTimeout)
	defer cancel()
	defer d.crashed.Store(nil)

	leader := raft.Server{ID: id, Address: addr}
	for d.hasCrashed(ctx, leader, term) {
		d.crashed.Store(&id)
		if !d.campaignsFirst(ctx, id, term) {
			time.Sleep(crashPollInterval)
			continue
		}
		// Check the leader again. If one proxy carries all links, the voters may have answered because it is back.
		if d.hasCrashed(ctx, leader, term) {
			d.env.Log.Warn("a quorum has seen the leader crash, starting an election", "leader", serverid.NodeOf(id))
			d.env.Transport.Campaign(id)
		}
		return
	}
}

// hasCrashed reports whether the leader of the current term has no connection to this node, and either refuses one or
// has restarted. Silence is not evidence.
func (d *CrashDetector) hasCrashed(ctx context.Context, leader raft.Server, term uint64) bool {
	name, addr, err := serverid.ParseAddress(leader.Address)
	if err != nil || d.env.Raft.Term() != term || d.env.Stream.ConnectedFrom(leader.ID) {
		return false
	}
	answer, err := d.env.Stream.Probe(ctx, name.Node, addr)
	if err == nil {
		restarted := answer.Term == term && answer.LeaderID == "" // the term is saved, and the role is not
		return restarted
	}
	refused := errors.Is(err, syscall.ECONNREFUSED)
	// A proxy in front of a dead process accepts and hangs up. Once ctx has ended, it may be this node that hung up.
	hungUp := ctx.Err() == nil && secure.IsHangup(err)
	return refused || hungUp
}

// campaignsFirst reports whether a quorum has seen the leader crash and no voter that answers is a better candidate.
// All voters rank the candidates alike, which avoids a split vote.
func (d *CrashDetector) campaignsFirst(ctx context.Context, leader raft.ServerID, term uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, d.env.HeartbeatTimeout/4) // another voter may be silent
	defer cancel()
	own := d.env.Prober.Answer()
	own.Server = d.env.Self // which a peer would learn from the handshake
	witnesses := 1
	for _, v := range d.env.Prober.OtherVoters(ctx, func(id raft.ServerID) bool { return id != leader }) {
		electionBegun := v.Answer.Term > term
		if electionBegun || betterCandidate(v.Answer, own) {
			return false
		}
		if v.Answer.Term == term && v.Answer.Crashed == string(leader) {
			witnesses++
		}
	}
	return witnesses > d.env.Raft.Voters()/2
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
