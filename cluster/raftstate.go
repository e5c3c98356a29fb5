package cluster

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// term returns raft's current term, or 0 before raft has started.
func (n *Node) term() uint64 {
	if r := n.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}

func (n *Node) isCandidate() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Candidate
}

// servers returns raft's latest configuration, which need not be committed. Callers must not modify it.
func (n *Node) servers() []raft.Server {
	if r := n.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// ownServer returns this server's entry in raft's newest configuration.
func (n *Node) ownServer() (raft.Server, bool) {
	for _, s := range n.servers() {
		if s.ID == n.id.Self.ID() {
			return s, true
		}
	}
	return raft.Server{}, false
}

// lastContact returns when the leader was last heard, including heartbeats that raft has not seen yet.
func (n *Node) lastContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if beat := n.transport.LastHeartbeat(); beat.After(last) {
		return beat
	}
	return last
}

func (n *Node) voters() (count int) {
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			count++
		}
	}
	return count
}

// deposed reports whether this node no longer leads in the given term.
func (n *Node) deposed(term uint64) bool {
	return n.raft.Load().State() != raft.Leader || n.term() != term
}

// needsFollowers reports whether this node is the leader and not the only voter.
func (n *Node) needsFollowers() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader && n.voters() > 1
}

// raftState implements transport.RaftState. Raft may send RPCs before n.raft is set, but receives none.
type raftState struct{ n *Node }

func (s raftState) Term() uint64      { return s.n.term() }
func (s raftState) Members() int      { return len(s.n.servers()) }
func (s raftState) Voters() int       { return s.n.voters() }
func (s raftState) IsCandidate() bool { return s.n.isCandidate() }

// VoteTime allows for two fsyncs, and for a report that was taken in the middle of one.
func (s raftState) VoteTime(peer raft.ServerID) time.Duration {
	if fsync := s.n.mesh.fsyncOf(peer); fsync <= quorum.MaxFsync {
		return 3 * fsync
	}
	return 0
}

// SuspendElectionTimeout sets a timeout that outlasts the requests for votes. A candidate restarts its timer when it is
// notified of a new value.
func (s raftState) SuspendElectionTimeout(suspend bool) {
	n, timeout := s.n, s.n.cfg.ElectionTimeout
	if suspend {
		timeout = 3 * n.cfg.PeerTimeout
	}
	if n.raft.Load() != nil {
		n.elections.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout })
		n.elections.checkHeartbeatNow()
	}
}

func (s raftState) CommitIndex() uint64 {
	if r := s.n.raft.Load(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

func (s raftState) Leads(peer raft.ServerID) bool {
	r := s.n.raft.Load()
	return r != nil && r.State() == raft.Leader && slices.ContainsFunc(s.n.servers(), func(s raft.Server) bool { return s.ID == peer })
}

func (s raftState) VotesUnder(leader raft.ServerID) bool {
	_, current := s.n.raft.Load().LeaderWithID()
	own, member := s.n.ownServer()
	return current == leader && member && own.Suffrage == raft.Voter
}

// SuspectedLeader uses a little less than the heartbeat timeout, because the leader's last heartbeat did not
// reach all followers at the same instant.
func (s raftState) SuspectedLeader() raft.ServerAddress {
	return s.n.elections.suspectedLeader(s.n.cfg.HeartbeatTimeout * 15 / 16)
}

// VoterID makes raft grant its vote to a candidate that this node does not know as a voter. Raft uses the ID
// for nothing else. A node that was down during a membership change does not know the new voters, who may need
// its vote (Raft thesis, 4.1). A removed node gains nothing: a majority has the entry that removed it and
// denies it the vote for its shorter log.
func (s raftState) VoterID(candidate []byte) []byte {
	voter := candidate
	for _, server := range s.n.servers() {
		if server.Suffrage != raft.Voter {
			continue
		}
		if string(server.ID) == string(candidate) {
			return candidate
		}
		voter = []byte(server.ID)
	}
	return voter
}

// localLog implements transport.LocalLog.
type localLog struct{ n *Node }

func (l localLog) SnapshotIndex() uint64 { return l.n.store.SnapshotIndex() }

// HasEntry reads the log first: an entry is compacted only after it was applied.
func (l localLog) HasEntry(index, term uint64) bool {
	var entry raft.Log
	return l.n.store.Log.GetLog(index, &entry) == nil && entry.Term == term || index <= l.n.raft.Load().AppliedIndex()
}

func (l localLog) ExtendBatch(batch []*raft.Log, bytes int) []*raft.Log {
	r, last := l.n.raft.Load(), batch[len(batch)-1].Index
	if r == nil || len(batch) < l.n.cfg.MaxAppendEntries {
		return batch
	}
	for _, entry := range batch {
		bytes -= len(entry.Data)
	}
	for end := min(r.LastIndex(), batch[0].Index+l.n.cfg.maxBatchEntries()-1); last < end && bytes >= 0; last++ {
		entry := new(raft.Log)
		if l.n.store.Log.GetLog(last+1, entry) != nil || entry.Term == 0 { // compacted, or replaced by a snapshot
			break
		}
		batch, bytes = append(batch, entry), bytes-len(entry.Data)
	}
	return batch
}

func (l localLog) WaitDurable(index uint64, stop <-chan struct{}) error {
	return l.n.store.WaitDurable(index, stop)
}

func (l localLog) WithoutOwnSnapshot(stop <-chan struct{}, f func()) {
	l.n.applier.withoutOwnSnapshot(stop, f)
}

func (l localLog) TrackReceive(r io.Reader) io.Reader { return l.n.store.TrackReceive(r) }

func (l localLog) CheckConfiguration() { l.n.divergence.checkOwnConfiguration() }
