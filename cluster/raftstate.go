package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file holds what the transport reads of raft's state.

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

// leads reports whether this node is raft's leader and the peer is in its configuration.
func (n *Node) leads(peer raft.ServerID) bool {
	r := n.raft.Load()
	if r == nil || r.State() != raft.Leader {
		return false
	}
	return slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == peer })
}

// votesUnder reports whether this node is a voter that follows the given leader.
func (n *Node) votesUnder(leader raft.ServerID) bool {
	_, current := n.raft.Load().LeaderWithID()
	own, member := n.ownServer()
	return current == leader && member && own.Suffrage == raft.Voter
}

// hasEntry reports whether this node has the given committed entry and all before it, in its log or a snapshot.
// The log is read first: an entry is compacted only after it was applied.
func (n *Node) hasEntry(index, term uint64) bool {
	var l raft.Log
	return n.stores.logs.GetLog(index, &l) == nil && l.Term == term || index <= n.raft.Load().AppliedIndex()
}

// lastContact returns when the leader was last heard, including heartbeats that raft has not seen yet.
func (n *Node) lastContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if beat := n.peers.Load().lastHeartbeat.Load(); beat != nil && beat.After(last) {
		return *beat
	}
	return last
}

// eligible returns the ID under which raft should check that a candidate is a voter: its own or, if this
// node does not know it as a voter, that of one. Raft uses the ID for nothing else and would deny the vote.
// But a node that was down during a membership change does not know the new voters, who may need its vote
// (Raft thesis, 4.1). A removed node gains nothing: a majority has the entry that removed it and denies it
// the vote for its shorter log.
func (n *Node) eligible(candidate []byte) []byte {
	voter := candidate
	for _, s := range n.raft.Load().GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if string(s.ID) == string(candidate) {
			return candidate
		}
		voter = []byte(s.ID)
	}
	return voter
}
