package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// discovery probes all peers in rounds, and acts on what a whole round shows: other clusters, a diverged configuration
// and servers that have moved. See "Discovery" in doc.go.
type discovery struct {
	cfg     *Config
	replica *replica.Replica
	stream  *transport.Stream
	prober  *peers.Prober
	others  *otherClusters

	reportedServers sync.Map // node ID -> []transport.ServerInfo: the configuration that each listed peer last reported
}

// probeResult is the outcome of one probe in a round.
type probeResult struct {
	peers.Result
	other *foreignPeer // set with Err if the peer belongs to another cluster; see otherClusters.detect
}

// isFromLeader reports whether the peer has answered as a leader that serves clients.
func (p probeResult) isFromLeader() bool { return p.Err == nil && Role(p.Resp.Role) == RoleLeader }

// probeAll concurrently probes every other node in the peer list, and the members that are not listed,
// because a cluster can outgrow the list that a node was started with. It records the configuration that
// each one reports. A node of another cluster counts as an error.
func (d *discovery) probeAll(ctx context.Context) []probeResult {
	return d.probeAllWithin(ctx, peers.ProbeTimeout)
}

// probeAllWithin is probeAll with another timeout.
func (d *discovery) probeAllWithin(ctx context.Context, timeout time.Duration) []probeResult {
	var ask []peers.Peer
	for _, p := range d.cfg.Peers {
		ask = append(ask, peers.Peer(p))
	}
	configured := map[serverid.Name]string{} // the address of each server, until it has answered there
	for _, s := range d.replica.Servers() {
		if name, p, err := peers.FromServer(s); err == nil {
			configured[name] = p.Addr
			if !slices.Contains(ask, p) {
				ask = append(ask, p)
			}
		}
	}
	ask = slices.DeleteFunc(ask, func(p peers.Peer) bool { return p.ID == d.cfg.NodeID })

	results := peers.Concurrently(ctx, timeout, ask, func(ctx context.Context, p peers.Peer) probeResult {
		return d.others.detect(ctx, d.prober.One(ctx, p))
	})
	d.others.decide(results)

	for _, p := range results {
		if p.Err != nil {
			continue
		}
		d.reportedServers.Store(p.Peer.ID, p.Resp.Servers)

		// Trust only the process at the configured address. Any other may be a clone with a history of its own, which
		// must neither stop this node nor receive the original's RPCs.
		if configured[p.Resp.Server] == p.Peer.Addr {
			d.replica.Divergence().ComparePeerConfiguration(p.Resp, p.isFromLeader())
			d.stream.ClearMoved(p.Resp.Server)
			delete(configured, p.Resp.Server)
		}
	}

	// A server that has answered only at another address has moved, and raft must dial it there.
	for _, p := range results {
		if _, notAtConfigured := configured[p.Resp.Server]; notAtConfigured && p.Err == nil {
			d.stream.SetMoved(p.Resp.Server, p.Peer.Addr)
		}
	}
	return results
}
