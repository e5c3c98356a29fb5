package safestop

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// A Survey is what a node has found out in one attempt to stop.
type Survey struct {
	View      quorum.View // the peer monitor's; Step updates it with the answers in Peers
	Peers     []Peer
	Live      bool          // this node has not failed and does not hang
	HasLeader bool          // this node leads, or knows a leader
	Fsync     time.Duration // this node's latest
}

// A Peer is another voter, with the result of probing it.
type Peer struct {
	Node        string
	SincePing   time.Duration // since it last answered a ping
	WasStopping bool          // it then reported that it had been told to stop

	Answer *transport.ProbeResponse // nil unless this voter has answered
	// LeadsAsWell means that, by its answer, it reaches the other voters as well as this node does.
	LeadsAsWell bool
	// Silent means that the probe failed, but was not refused. The voter's process may still exist.
	Silent bool
	// InRaftContact means that the voter is this node's leader, or answers this node's AppendEntries.
	InRaftContact bool
}

// presence is how much a peer contributes to the cluster. Each value implies more than the one before.
type presence int

const (
	gone     presence = iota
	stopping          // it runs, but has been told to stop
	staying           // it runs without a leader, or it may only be paused
	serving           // it stays, and leads or knows a leader
)

func (p Peer) presence() presence {
	if p.Answer == nil {
		return p.presenceWithoutAnswer()
	}
	switch {
	case p.Answer.Stopping:
		return stopping
	case p.Answer.LeaderID == "":
		return staying
	}
	return serving
}

func (p Peer) presenceWithoutAnswer() presence {
	// A voter that was stopping has probably exited, although Raft may not have noticed yet. But if its pings have
	// timed out and Raft still reaches it, it runs, and only new connections to it fail.
	onlyRaftReaches := p.InRaftContact && p.SincePing > quorum.LinkTimeout
	switch {
	case p.WasStopping && !onlyRaftReaches:
		return gone
	case p.InRaftContact: // its existing connections work, although this node cannot dial it
		return serving
	case p.Silent && p.SincePing < noServiceTime:
		return staying
	}
	return gone
}

// assess says whether the cluster could count on a peer instead of this node.
func (s *Survey) assess(p Peer) quorum.Voter {
	switch {
	case p.Answer == nil:
		return quorum.Voter{Problem: quorum.Unreachable}
	case p.Answer.Leaving:
		return quorum.Voter{Problem: "is stopping"}
	}
	state := *cmp.Or(p.Answer.State, &quorum.State{})
	state.Unready = p.Answer.Unready || p.Answer.LeaderID == ""
	if s.Fsync > quorum.MaxFsync {
		state.Fsync = 0 // a peer's slow disk is no reason to keep a node whose disk is slow too
	}
	return quorum.Voter{Problem: state.Problem(), Links: state.Links}
}

// count returns how many peers have at least the given presence.
func (s *Survey) count(least presence) (n int) {
	for _, p := range s.Peers {
		if p.presence() >= least {
			n++
		}
	}
	return n
}

// inService reports whether this node is part of a working cluster, in which another voter is to keep running.
func (s *Survey) inService() bool {
	return s.Live && s.HasLeader && s.count(serving) > 0
}

// mayRecover reports whether inService could hold after an election, or when a paused voter resumes.
func (s *Survey) mayRecover() bool {
	running := 1 + s.count(stopping) // including this node
	quorumRuns := running > len(s.View)/2
	return s.Live && quorumRuns && s.count(staying) > 0
}

// hasSuccessor reports whether another voter could lead as well as this one.
func (s *Survey) hasSuccessor() bool {
	return slices.ContainsFunc(s.Peers, func(p Peer) bool {
		return s.assess(p).Problem == "" && p.LeadsAsWell
	})
}
