package cluster

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
)

// ClusterIdentity returns the cluster's name and ID. The ID is zero until this node has joined, and while it
// leaves the clients to another cluster.
func (n *Node) ClusterIdentity() (name string, id [16]byte) {
	if n.others.withholdsClusterID() {
		return n.cfg.ClusterName, id
	}
	return n.cfg.ClusterName, n.replica.ClusterID()
}

// LeaderClientAddr returns the client address of the current leader, "" if it is
// not known: no leader, a silent one, or one that does not serve yet. It is
// cheap enough to be called for every redirect.
func (n *Node) LeaderClientAddr() string {
	r := n.replica.Raft()
	if r == nil {
		return ""
	}
	if _, claim := n.monitor.unappliedLeader(); claim != nil {
		return claim.ClientAddr
	}

	_, id := n.replica.Leader()
	name, err := serverid.ParseID(id)
	if err != nil { // also: no leader is known
		return ""
	}

	isSelf := name == n.id.Self
	if isSelf && !n.leading.Load() {
		return ""
	}
	if !isSelf && time.Since(n.replica.LastContact(r)) > max(redirectWithin, 3*n.cfg.CommitTimeout) {
		return ""
	}
	return n.currentTakeover(r, name.Node).ClientAddr
}

// VoterClientAddrs returns the client addresses that the other voters have reported and then this node's own, as
// wire.MembersOwner describes them. It is empty if no other is known, and cheap enough to be called for every batch.
func (n *Node) VoterClientAddrs() string {
	if list := n.monitor.clientAddrs.Load(); list != nil {
		return *list
	}
	return ""
}

// redirectWithin is how recently a follower must have heard from the leader to name it in a redirect. With a
// long heartbeat timeout it would otherwise name a dead leader for so long that clients take it for a live one
// that they cannot reach. An idle leader sends AppendEntries within two CommitTimeouts.
const redirectWithin = 2 * time.Second

// currentTakeover returns the named leader's Takeover, or the zero value until it has been applied here.
// The term is checked because a restarted node replays the Takeovers of earlier leaders, with their old
// addresses.
func (n *Node) currentTakeover(r *raft.Raft, leader string) fsm.Takeover {
	t := n.table.Leader()
	if t.NodeID != leader || n.replica.Applier().Term() < r.CurrentTerm() {
		return fsm.Takeover{}
	}
	return t
}
