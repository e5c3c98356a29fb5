package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/giveway"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

const seeTwoClusters = `see "Two clusters" in the manual`

// foreignPeer is a peer that belongs to another cluster, with its answer to a probe.
type foreignPeer struct {
	peer   peers.Peer
	answer transport.ProbeResponse
	facts  giveway.Peer
}

// problem tells the operator of the node self what to do about the peer.
func (p foreignPeer) problem(self peers.Peer, unrelated bool) problem.Problem {
	found := fmt.Sprintf("node %s at %s belongs to %s", p.peer.ID, p.peer.Addr, describeCluster(&p.answer))
	if unrelated {
		found += " of unrelated origin"
	}

	switch {
	case p.facts.ListsNode && p.facts.HasLeader:
		return problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"%s, whose leader %s can grant the same keys as this cluster: stop all nodes of one of the two; %s",
			found, serverid.NodeOf(raft.ServerID(p.answer.LeaderID)), seeTwoClusters)}
	case p.facts.ListsNode && p.answer.Recovered:
		return problem.Problem{Kind: problem.SecondCluster, Text: fmt.Sprintf(
			"%s, and serves no clients: if \"holdfast locks\" shows that this cluster has the locks, "+
				"start that node with the data directory that it last used here, or with an empty one; %s",
			found, seeTwoClusters)}
	case unrelated:
		return problem.Problem{Kind: problem.OtherCluster, Text: fmt.Sprintf(
			"%s: check that the address is right, and that %s and %s have their own data directories; "+
				"either may have the locks, so delete nothing; %s", found, p.peer.ID, self.ID, seeTwoClusters)}
	case !p.facts.ListsNode:
		return problem.Problem{Kind: problem.OtherCluster, Text: fmt.Sprintf(
			"%s, which does not list %s at %s: if that is a recovery of this cluster, %[2]s is outdated, so stop it; "+
				"otherwise correct --peers, or replace or remove %[4]s; %[5]s", found, self.ID, self.Addr, p.peer.ID, seeTwoClusters)}
	}
	return problem.Problem{Kind: problem.Outdated, Text: fmt.Sprintf(
		"%s, which has no leader: check with \"holdfast locks\" that this cluster has the locks; if so, %s is outdated, "+
			"so start it with an empty data directory, keeping the old one; %s", found, p.peer.ID, seeTwoClusters)}
}

func describeCluster(answer *transport.ProbeResponse) string {
	if !answer.Cluster.Known() {
		return "a newly recovered cluster"
	}
	return "cluster ID " + answer.Cluster.String()
}
