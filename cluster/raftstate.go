package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
)

// raftState implements transport.RaftState. Raft may send RPCs before it is published, but receives none.
type raftState struct{ n *Node }

func (s raftState) Term() uint64      { return s.n.replica.Term() }
func (s raftState) Members() int      { return len(s.n.replica.Servers()) }
func (s raftState) Voters() int       { return s.n.replica.Voters() }
func (s raftState) IsCandidate() bool { return s.n.replica.IsCandidate() }

func (s raftState) VoteTime(peer raft.ServerID) time.Duration {
	return failover.VoteTime(s.n.monitor.fsyncOf(peer))
}

func (s raftState) SuspendElectionTimeout(suspend bool) { s.n.elections.Suspend(suspend) }

func (s raftState) CommitIndex() uint64 {
	if r := s.n.replica.Raft(); r != nil {
		return r.CommitIndex()
	}
	return 0
}

func (s raftState) Leads(peer raft.ServerID) bool {
	isPeer := func(server raft.Server) bool { return server.ID == peer }
	return s.n.replica.State() == raft.Leader && slices.ContainsFunc(s.n.replica.Servers(), isPeer)
}

func (s raftState) VotesUnder(leader raft.ServerID) bool { return s.n.replica.VotesUnder(leader) }

func (s raftState) SuspectedLeader() raft.ServerAddress { return s.n.elections.SuspectedLeader() }

// VoterID returns the ID under which raft sees a vote request: the candidate's own if it is a known voter, and
// otherwise that of any known voter. Raft would deny the vote to an unknown one, and uses the ID for nothing else.
//
// A node that was down during a membership change does not know the new voters, who may need its vote (Raft thesis,
// 4.1). A removed node gains nothing: a majority has the entry that removed it and denies it the vote for its
// shorter log.
func (s raftState) VoterID(candidate []byte) []byte {
	voter := candidate
	for _, server := range s.n.replica.Servers() {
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
