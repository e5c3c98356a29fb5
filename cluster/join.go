package cluster

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// joinOnce sends one join request to the leader that the probes report, and returns what this node is
// waiting for.
func (j *joiner) joinOnce(ctx context.Context, probes []probeResult) string {
	n := j.n

	// Peers may know different leaders. Only the one of the newest term can still lead.
	var leader raft.ServerAddress
	var newestTerm uint64
	for _, p := range probes {
		if p.Err == nil && p.Resp.LeaderAddr != "" && p.Resp.Term >= newestTerm {
			leader = raft.ServerAddress(p.Resp.LeaderAddr)
			newestTerm = p.Resp.Term
		}
	}
	if leader == "" {
		return explainNoLeader(n.id.Self, reportedMembers(probes), probes)
	}

	name, hostport, err := serverid.ParseAddress(leader)
	if err != nil {
		return fmt.Sprintf("a leader with a valid address (%v)", err)
	}
	if name == n.id.Self {
		if n.replica.Raft().State() != raft.Leader {
			return "an operator: another process is leading the cluster with a copy of this node's data directory: stop one of the two"
		}
		return "" // this node was just elected; its own configuration will show that
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	req := transport.JoinRequest{Addr: n.addr, Applied: n.replica.Raft().AppliedIndex(), Member: n.id.WasMember()}
	resp, err := n.stream.Join(ctx, name, hostport, req)
	if err != nil {
		return fmt.Sprintf("the leader %s to answer (%v)", name.Node, peers.ShortErr(err))
	}

	j.removed.Store(resp.State == transport.JoinRemoved)
	switch resp.State {
	case transport.JoinRemoved:
		return fmt.Sprintf("an operator: this node was removed from the cluster: stop it, or add it again with 'holdfast member add %s'", n.cfg.NodeID)
	case transport.JoinVoter:
		return "the leader's log, to become a voting member"
	case transport.JoinNonvoter:
		return "this node to catch up with the leader's log"
	case transport.JoinMoved:
		return "the new leader to be known"
	default:
		return fmt.Sprintf("the leader %s to add this node: %s", name.Node, resp.Reason)
	}
}

// correctOwnAddress updates this node's address in the configuration if the node has moved. It returns
// what the node is waiting for.
func (j *joiner) correctOwnAddress(ctx context.Context, own raft.Server) string {
	n := j.n
	m := n.membership.Load()
	if own.Address == n.id.Self.At(n.addr) {
		return ""
	}

	if m == nil { // not leading
		// The current leader has found this node at its new address, but the next one may not. Ask the leader to
		// commit that address.
		const trustFollowers = true
		return j.rejoinIfExcluded(ctx, n.discovery.probeAll(ctx), trustFollowers)
	}

	// This node leads, so it makes the change itself.
	err := m.MoveSelf(ctx, own, n.addr, n.runID)
	if err != nil {
		return fmt.Sprintf("this node's new address to be committed (%v)", err)
	}
	return ""
}
