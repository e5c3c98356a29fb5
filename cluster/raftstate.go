package cluster

import (
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"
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

// lastContact returns when the leader was last heard, including heartbeats that raft has not seen yet.
func (n *Node) lastContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if beat := n.transport.LastHeartbeat(); beat.After(last) {
		return beat
	}
	return last
}

// raftState implements transport.RaftState. Raft may send RPCs before n.raft is set, but receives none.
type raftState struct{ n *Node }

func (s raftState) Term() uint64      { return s.n.term() }
func (s raftState) Members() int      { return len(s.n.servers()) }
func (s raftState) IsCandidate() bool { return s.n.isCandidate() }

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
	return s.n.suspectedLeader(s.n.cfg.HeartbeatTimeout * 15 / 16)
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

func (l localLog) WaitDurable(index uint64, stop <-chan struct{}) error {
	return l.n.store.WaitDurable(index, stop)
}

func (l localLog) WithoutOwnSnapshot(stop <-chan struct{}, f func()) {
	l.n.applier.withoutOwnSnapshot(stop, f)
}

func (l localLog) TrackReceive(r io.Reader) io.Reader { return l.n.store.TrackReceive(r) }

func (l localLog) CheckConfiguration() { l.n.checkOwnConfiguration() }
