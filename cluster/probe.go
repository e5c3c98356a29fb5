package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// prober runs the rounds of probes.
type prober struct {
	n *Node
}

// probeResult is the outcome of one probe in a round.
type probeResult struct {
	peers.Result
	other *foreignPeer // set with Err if the peer belongs to another cluster; see otherClusters.detect
}

// isFromLeader reports whether the peer has answered as a leader that serves clients.
func (p probeResult) isFromLeader() bool { return p.Err == nil && Role(p.Resp.Role) == RoleLeader }

// all concurrently probes every other node in the peer list, and the members that are not listed,
// because a cluster can outgrow the list that a node was started with. It records the configuration that
// each one reports. A node of another cluster counts as an error.
func (pr *prober) all(ctx context.Context) []probeResult {
	return pr.allWithin(ctx, peers.ProbeTimeout)
}

// allWithin is all with another timeout.
func (pr *prober) allWithin(ctx context.Context, timeout time.Duration) []probeResult {
	n := pr.n
	var ask []peers.Peer
	for _, p := range n.cfg.Peers {
		ask = append(ask, peers.Peer(p))
	}
	configured := map[serverid.Name]string{} // the address of each server, until it has answered there
	for _, s := range n.replica.Servers() {
		if name, p, err := peers.FromServer(s); err == nil {
			configured[name] = p.Addr
			if !slices.Contains(ask, p) {
				ask = append(ask, p)
			}
		}
	}
	ask = slices.DeleteFunc(ask, func(p peers.Peer) bool { return p.ID == n.cfg.NodeID })

	results := peers.Concurrently(ctx, timeout, ask, func(ctx context.Context, p peers.Peer) probeResult {
		return n.others.detect(ctx, n.prober.One(ctx, p))
	})
	n.others.decide(results)

	for _, p := range results {
		if p.Err != nil {
			continue
		}
		n.joiner.reportedServers.Store(p.Peer.ID, p.Resp.Servers)

		// Trust only the process at the configured address. Any other may be a clone with a history of its own, which
		// must neither stop this node nor receive the original's RPCs.
		if configured[p.Resp.Server] == p.Peer.Addr {
			n.replica.Divergence().ComparePeerConfiguration(p.Resp, p.isFromLeader())
			n.stream.ClearMoved(p.Resp.Server)
			delete(configured, p.Resp.Server)
		}
	}

	// A server that has answered only at another address has moved, and raft must dial it there.
	for _, p := range results {
		if _, notAtConfigured := configured[p.Resp.Server]; notAtConfigured && p.Err == nil {
			n.stream.SetMoved(p.Resp.Server, p.Peer.Addr)
		}
	}
	return results
}
