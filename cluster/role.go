package cluster

import (
	"github.com/hashicorp/raft"
)

// Role is a node's current role in the cluster.
type Role string

const (
	RoleLeader    Role = "leader"    // its Takeover is applied
	RoleElected   Role = "elected"   // raft's leader, its Takeover is not applied yet
	RoleFollower  Role = "follower"  // a voter that is not the leader
	RoleNonvoter  Role = "non-voter" // catching up
	RoleCandidate Role = "candidate"
	RoleForming   Role = "forming" // in no configuration yet
	RoleRemoved   Role = "removed" // was a member, until an operator removed it
	RoleStopped   Role = "stopped" // not started, failed or shut down
	// RoleSuperseded is a node that serves no clients, because its peers belong to another cluster with a leader.
	RoleSuperseded Role = "superseded"
)

// Leading reports whether the node's role is RoleLeader. It is much cheaper than Status.
func (n *Node) Leading() bool {
	return n.leading.Load() && n.role() == RoleLeader
}

func (n *Node) role() Role {
	if n.replica.HasFailed() {
		return RoleStopped
	}
	if n.others.isSuperseded() {
		return RoleSuperseded
	}

	switch n.replica.State() {
	case raft.Leader:
		if n.leading.Load() {
			return RoleLeader
		}
		return RoleElected
	case raft.Candidate:
		if n.joiner.removed.Load() {
			return RoleRemoved
		}
		return RoleCandidate
	case raft.Shutdown:
		return RoleStopped
	}

	// To raft, a non-voter and a node outside the configuration are followers too.
	own, isMember := n.replica.OwnServer()
	switch {
	case n.joiner.removed.Load():
		return RoleRemoved
	case !isMember:
		return RoleForming
	case own.Suffrage != raft.Voter:
		return RoleNonvoter
	}
	return RoleFollower
}
