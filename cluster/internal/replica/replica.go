package replica

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// InFlight is how many log entries can be in flight to a healthy follower.
const InFlight = 128

// Config is what a Replica needs of its node.
type Config struct {
	// Storage describes the data directory. The replica sets the callbacks and the logger.
	Storage  storage.Options
	Table    *fsm.Table
	Logger   *slog.Logger
	Warnings *logging.Limiter

	ProposeTimeout time.Duration // after this, a proposal's outcome is reported as unknown
	HistoryBytes   uint64        // disk space for the lock history; 0 = none is kept
}

// Replica is a node's raft instance with its log and its state machine. Read the role and the leader here and not from
// raft, which learns late that a leader has stepped down: see State.
type Replica struct {
	latch
	cfg    Config
	log    *slog.Logger
	table  *fsm.Table
	files  *FileWatch
	failed chan error // the one fatal error, for Failed

	store    *storage.Store
	self     raft.ServerID
	hadState bool

	// Set by Connect.
	stream    *transport.Stream
	transport *transport.Transport

	// Set by OpenStateMachine.
	applier *Applier
	history *history.Recorder // nil if it is turned off

	raft    atomic.Pointer[raft.Raft] // nil before Publish
	appends AppendGate
	outages history.Outages
	onEntry func(appended time.Time) // may be nil
}

// OnEntry sets a function that raft's FSM goroutine calls after each entry of the lock table. Call it before StartRaft.
func (rp *Replica) OnEntry(f func(appended time.Time)) { rp.onEntry = f }

// Files returns the watch over the data directory, which the node must run.
func (rp *Replica) Files() *FileWatch { return rp.files }

// Raft returns the raft instance, or nil before Publish.
func (rp *Replica) Raft() *raft.Raft { return rp.raft.Load() }

// Applier returns the state machine as raft drives it.
func (rp *Replica) Applier() *Applier { return rp.applier }

// Store returns the open data directory.
func (rp *Replica) Store() *storage.Store { return rp.store }

// Table returns the lock table, read-only for callers.
func (rp *Replica) Table() *fsm.Table { return rp.table }

// History returns the lock history, or nil if it is turned off.
func (rp *Replica) History() *history.Recorder { return rp.history }

// LastOutage returns the last outage in the entries that this process has applied.
func (rp *Replica) LastOutage() history.Outage { return rp.outages.Last() }

// Transport returns the transport that Connect has set.
func (rp *Replica) Transport() *transport.Transport { return rp.transport }

// Self returns this server's ID.
func (rp *Replica) Self() raft.ServerID { return rp.self }

// HadState reports whether the data directory was already part of a cluster at startup.
func (rp *Replica) HadState() bool { return rp.hadState }

// ClusterID returns the cluster's ID, which is zero until this node has joined.
func (rp *Replica) ClusterID() serverid.ClusterID {
	if saved := rp.store.Identity.ClusterID(); saved.Known() {
		return saved
	}
	return rp.table.ClusterID() // a new leader serves clients before it has saved the ID
}

// State returns raft's state, except that a leader that has stepped down is a follower. Raft itself does not know that
// for as long as its main loop waits for the disk.
func (rp *Replica) State() raft.RaftState {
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

// Leader returns raft's leader, or empty strings if there is none or it is this node and has stepped down.
func (rp *Replica) Leader() (raft.ServerAddress, raft.ServerID) {
	addr, id := rp.raft.Load().LeaderWithID()
	if id == rp.self && rp.State() != raft.Leader {
		return "", ""
	}
	return addr, id
}

// VotesUnder reports whether this node is a voter that follows the given leader.
func (rp *Replica) VotesUnder(leader raft.ServerID) bool {
	_, current := rp.Leader()
	own, member := rp.OwnServer()
	return current == leader && member && own.Suffrage == raft.Voter
}

// LastIndex returns the index of the last entry in the log or the snapshot.
func (rp *Replica) LastIndex() uint64 { return rp.raft.Load().LastIndex() }

// CommitIndex returns the highest index known to be committed. After a restart only the applied index may be known.
func (rp *Replica) CommitIndex() uint64 {
	r := rp.raft.Load()
	return max(r.CommitIndex(), r.AppliedIndex())
}

// Term returns raft's current term, or 0 before raft has started.
func (rp *Replica) Term() uint64 {
	if r := rp.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

// IsCandidate reports whether raft is campaigning.
func (rp *Replica) IsCandidate() bool {
	r := rp.raft.Load()
	return r != nil && r.State() == raft.Candidate
}

// Servers returns raft's latest configuration, which need not be committed. Callers must not modify it.
func (rp *Replica) Servers() []raft.Server {
	if r := rp.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// OwnServer returns this server's entry in raft's newest configuration.
func (rp *Replica) OwnServer() (raft.Server, bool) {
	for _, s := range rp.Servers() {
		if s.ID == rp.self {
			return s, true
		}
	}
	return raft.Server{}, false
}

// LastContact returns when the leader was last heard, including heartbeats that raft has not seen yet.
func (rp *Replica) LastContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if beat := rp.transport.LastHeartbeat(); beat.After(last) {
		return beat
	}
	return last
}

// Voters counts the voters in raft's latest configuration.
func (rp *Replica) Voters() (count int) {
	for _, s := range rp.Servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// Deposed reports whether this node no longer leads in the given term.
func (rp *Replica) Deposed(term uint64) bool {
	return rp.State() != raft.Leader || rp.Term() != term
}

// NeedsFollowers reports whether this node is the leader and not the only voter. It uses raft's own state,
// because the log store must know in which role raft writes.
func (rp *Replica) NeedsFollowers() bool {
	r := rp.raft.Load()
	return r != nil && r.State() == raft.Leader && rp.Voters() > 1
}

// Reachable reports whether a peer answered this node's last heartbeat.
func (rp *Replica) Reachable(peer raft.ServerID) bool { return !rp.transport.Unreachable(peer) }
