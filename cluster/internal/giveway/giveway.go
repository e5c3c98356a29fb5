// Package giveway decides what a node does about peers that belong to another cluster. It has no I/O.
//
// A recovery or a rebuild makes a second cluster on the machines of the first, and old nodes can return. So that the two
// do not both serve, a node whose own cluster is not serving gives way to one that has a leader and lists this node at
// its address.
//
// Names and addresses are reused, so an empty cluster or another installation can meet those conditions too. A cluster
// that has served therefore never gives way to a stranger: one whose origin proves that it has none of this cluster's
// locks. A cluster of unknown origin may be a recovery, and counts as related.
//
// The exception is a blank node, such as a replacement that was once started alone. It has no lock to protect, and would
// be a second leader at a member's address, so it does not ignore a larger cluster that lists it.
//
// testdata/meetings.txt lists the outcome for each pair of clusters.
package giveway

import "github.com/holdfast-lock/holdfast/cluster/internal/origin"

// Node is the node that decides.
type Node struct {
	Cluster origin.Cluster
	Serving bool // its cluster has a leader that serves clients, or may just be in an election
	Members int  // of its cluster
	// NoGrants means that the node has replayed its whole log, and holds no grant. Before that, an empty lock table
	// proves nothing.
	NoGrants bool
}

// Peer is a node of another cluster that has answered at a peer's address.
type Peer struct {
	Cluster   origin.Cluster
	HasLeader bool
	Members   int // of its cluster
	// ListsNode means that its cluster expects the deciding node at that node's address. The two clusters then compete for
	// the same machines and clients. Otherwise an address has merely been reused.
	ListsNode bool
}

// GivesWayTo reports whether the node must leave Raft because of the peer.
func (n Node) GivesWayTo(p Peer) bool {
	competes := p.HasLeader && p.ListsNode
	return competes && !n.Serving && !n.Ignores(p)
}

// IsBlank reports whether the node is a cluster of one that was formed empty and holds no grant. A recovered or restored
// cluster is never blank, because clients may hold locks that it has lost.
func (n Node) IsBlank() bool {
	return n.Members == 1 && n.Cluster.Origin == origin.Empty() && n.NoGrants
}

// Ignores reports whether the node does not give way to the peer, whichever of the two serves. A recovered cluster that
// has never served ignores no peer, because it would become a second cluster beside one that clients may be using.
func (n Node) Ignores(p Peer) bool {
	isListedByLarger := p.ListsNode && p.Members > n.Members
	if n.IsBlank() && isListedByLarger {
		return false
	}

	hasServed := n.Cluster.ID != ""
	return hasServed && p.Cluster.IsStrangerTo(n.Cluster)
}

// IsUnrelatedTo reports whether either cluster is a stranger to the other. Neither may then be called outdated.
func (n Node) IsUnrelatedTo(p Peer) bool {
	return p.Cluster.IsStrangerTo(n.Cluster) || n.Cluster.IsStrangerTo(p.Cluster)
}

// LeavesClientsTo reports whether the node should present no cluster ID to clients. They refuse endpoints that present
// different IDs, so one old node would otherwise lock them out of the cluster that has replaced its own.
// Beside a stranger that refusal stays, because the stranger would grant keys that are held here.
func (n Node) LeavesClientsTo(p Peer) bool {
	return p.HasLeader && !n.Serving && !n.Ignores(p)
}
