package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// replica is a node's raft instance with its transport. Read the role and the leader here and not from raft, which
// learns late that a leader has stepped down: see state.
type replica struct {
	self      raft.ServerID
	raft      atomic.Pointer[raft.Raft] // nil before Start
	transport *transport.Transport
}

// state returns raft's state, except that a leader that has stepped down is a follower. Raft itself does not know that
// for as long as its main loop waits for the disk.
func (rp *replica) state() raft.RaftState {
	r := rp.raft.Load()
	if r == nil {
		return raft.Shutdown
	}
	state := r.State()
	if state == raft.Leader && rp.transport.SteppedDown(r.CurrentTerm()) {
		return raft.Follower
	}
	return state
}

// leader returns raft's leader, or empty strings if there is none or it is this node and has stepped down.
func (rp *replica) leader() (raft.ServerAddress, raft.ServerID) {
	addr, id := rp.raft.Load().LeaderWithID()
	if id == rp.self && rp.state() != raft.Leader {
		return "", ""
	}
	return addr, id
}

// votesUnder reports whether this node is a voter that follows the given leader.
func (rp *replica) votesUnder(leader raft.ServerID) bool {
	_, current := rp.leader()
	own, member := rp.ownServer()
	return current == leader && member && own.Suffrage == raft.Voter
}

func (rp *replica) lastIndex() uint64 { return rp.raft.Load().LastIndex() }

// commitIndex returns the highest index known to be committed. After a restart only the applied index may be known.
func (rp *replica) commitIndex() uint64 {
	r := rp.raft.Load()
	return max(r.CommitIndex(), r.AppliedIndex())
}

// term returns raft's current term, or 0 before raft has started.
func (rp *replica) term() uint64 {
	if r := rp.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

func (rp *replica) isCandidate() bool {
	r := rp.raft.Load()
	return r != nil && r.State() == raft.Candidate
}

// servers returns raft's latest configuration, which need not be committed. Callers must not modify it.
func (rp *replica) servers() []raft.Server {
	if r := rp.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// ownServer returns this server's entry in raft's newest configuration.
func (rp *replica) ownServer() (raft.Server, bool) {
	for _, s := range rp.servers() {
		if s.ID == rp.self {
			return s, true
		}
	}
	return raft.Server{}, false
}

// lastContact returns when the leader was last heard, including heartbeats that raft has not seen yet.
func (rp *replica) lastContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if beat := rp.transport.LastHeartbeat(); beat.After(last) {
		return beat
	}
	return last
}

func (rp *replica) voters() (count int) {
	for _, s := range rp.servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// deposed reports whether this node no longer leads in the given term.
func (rp *replica) deposed(term uint64) bool {
	return rp.state() != raft.Leader || rp.term() != term
}

// needsFollowers reports whether this node is the leader and not the only voter. It uses raft's own state,
// because the log store must know in which role raft writes.
func (rp *replica) needsFollowers() bool {
	r := rp.raft.Load()
	return r != nil && r.State() == raft.Leader && rp.voters() > 1
}

// reachable reports whether a peer answered this node's last heartbeat.
func (rp *replica) reachable(peer raft.ServerID) bool { return !rp.transport.Unreachable(peer) }
