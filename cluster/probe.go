package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// probeTimeout bounds one probe: connect, handshake, answer.
const probeTimeout = time.Second

// noRunID is the run ID in the answer of a release that sends none.
const noRunID = 0

// prober asks the peers for their state, and answers their probes.
type prober struct {
	n     *Node
	runID uint64 // random; distinguishes this process from one on a copy of its data directory
}

// Answer returns this node's answer to a probe. It implements failover.Prober.
func (pr *prober) Answer() transport.ProbeResponse {
	n := pr.n
	resp := transport.ProbeResponse{
		Run: pr.runID, Founders: n.cfg.initialMembers(), Role: string(RoleStopped),
		ClientAddr: n.cfg.AdvertiseClientAddr, AdminAddr: n.cfg.AdvertiseAdminAddr, Version: n.cfg.Version,
		HTTPAddr: n.cfg.AdvertiseHTTPAddr, TakesWaited: true,
	}
	resp.State = n.monitor.ownState()
	resp.Slow = n.handovers.IsLastChoice(resp.State.Fsync)
	n.shutdown.describe(&resp)

	r := n.replica.Raft()
	if r == nil {
		return resp
	}
	if n.clients.Sessions != nil {
		resp.Sessions = n.clients.Sessions()
	}
	resp.Fresh = n.joiner.isFresh()
	if resp.Fresh {
		resp.Claimed = n.joiner.bootstrapBlocker()
	}

	// Read Crashed before LastIndex. Once the leader has crashed the log no longer grows, so peers that compare logs to
	// choose a candidate get the final index.
	resp.Crashed = string(n.crashes.CrashedLeader())
	resp.Term = r.CurrentTerm()
	resp.LastIndex = r.LastIndex()
	resp.Applied = r.AppliedIndex()
	resp.Role = string(n.role())

	// Read Recovered before the cluster ID. A node stops being recovered when it gets an ID, so in the other order it
	// could report neither, and peers would take it for a node that is joining them.
	resp.Recovered = n.others.isRecovered()
	resp.Cluster = n.replica.ClusterID()
	resp.Origin = n.origin.Get()

	// A superseded node reports no leader, although raft still makes a recovered node the leader of its cluster of one.
	if addr, id := n.replica.Leader(); !n.others.isSuperseded() {
		resp.LeaderID = string(id)
		resp.LeaderAddr = string(addr)
	}

	resp.Servers = replica.ServerInfos(r.GetConfiguration().Configuration())
	resp.Configuration = n.replica.Divergence().AppliedConfiguration()
	return resp
}

// probeResult is the outcome of one probe.
type probeResult struct {
	peer Peer
	resp transport.ProbeResponse
	err  error

	other *foreignPeer // set with err if the peer belongs to another cluster; see otherClusters.detect
}

// isFromLeader reports whether the peer has answered as a leader that serves clients.
func (p probeResult) isFromLeader() bool { return p.err == nil && Role(p.resp.Role) == RoleLeader }

// all concurrently probes every other node in the peer list, and the members that are not listed,
// because a cluster can outgrow the list that a node was started with. It records the configuration that
// each one reports. A node of another cluster counts as an error.
func (pr *prober) all(ctx context.Context) []probeResult { return pr.allWithin(ctx, probeTimeout) }

// allWithin is all with another timeout.
func (pr *prober) allWithin(ctx context.Context, timeout time.Duration) []probeResult {
	n := pr.n
	ask := slices.Clone(n.cfg.Peers)
	configured := map[serverid.Name]string{} // the address of each server, until it has answered there
	for _, s := range n.replica.Servers() {
		if name, p, err := serverPeer(s); err == nil {
			configured[name] = p.Addr
			if !slices.Contains(ask, p) {
				ask = append(ask, p)
			}
		}
	}
	ask = slices.DeleteFunc(ask, func(p Peer) bool { return p.ID == n.cfg.NodeID })

	results := concurrently(ctx, timeout, ask, func(ctx context.Context, p Peer) probeResult {
		return n.others.detect(ctx, pr.one(ctx, p))
	})
	n.others.decide(results)

	for _, p := range results {
		if p.err != nil {
			continue
		}
		n.joiner.reportedServers.Store(p.peer.ID, p.resp.Servers)

		// Trust only the process at the configured address. Any other may be a clone with a history of its own, which
		// must neither stop this node nor receive the original's RPCs.
		if configured[p.resp.Server] == p.peer.Addr {
			n.replica.Divergence().ComparePeerConfiguration(p.resp, p.isFromLeader())
			n.stream.ClearMoved(p.resp.Server)
			delete(configured, p.resp.Server)
		}
	}

	// A server that has answered only at another address has moved, and raft must dial it there.
	for _, p := range results {
		if _, notAtConfigured := configured[p.resp.Server]; notAtConfigured && p.err == nil {
			n.stream.SetMoved(p.resp.Server, p.peer.Addr)
		}
	}
	return results
}

// each probes the given peers concurrently, and returns the results in their order. Unlike all, it draws no conclusions
// about other clusters, configurations or addresses.
func (pr *prober) each(ctx context.Context, peers []Peer) []probeResult {
	return concurrently(ctx, probeTimeout, peers, pr.one)
}

// leader probes the leader, if that is another node.
func (pr *prober) leader(ctx context.Context) {
	addr, id := pr.n.replica.Leader()
	_, p, err := serverPeer(raft.Server{Address: addr})
	if err == nil && id != pr.n.replica.Self() {
		pr.each(ctx, []Peer{p})
	}
}

// origins returns what the other voters that answer know of the cluster's origin.
func (pr *prober) origins(ctx context.Context) (known []origin.Origin) {
	for _, voter := range pr.OtherVoters(ctx, func(raft.ServerID) bool { return true }) {
		known = append(known, voter.Answer.Origin)
	}
	return known
}

// one probes a peer, and records its state and what it knows of this cluster's origin.
func (pr *prober) one(ctx context.Context, p Peer) probeResult {
	n := pr.n
	resp, err := n.stream.Probe(ctx, p.ID, p.Addr)
	if err != nil {
		return probeResult{peer: p, resp: resp, err: err}
	}

	n.monitor.record(resp.Server.ID(), resp.State)
	sameCluster := resp.Cluster.Known() && resp.Cluster == n.replica.ClusterID()
	if sameCluster {
		n.origin.Merge(resp.Origin)
	}
	return probeResult{peer: p, resp: resp}
}

// concurrently asks all peers at once, and returns the results in their order.
func concurrently[Result any](ctx context.Context, timeout time.Duration, peers []Peer, ask func(context.Context, Peer) Result) []Result {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	res := make([]Result, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() { res[i] = ask(ctx, p) })
	}
	wg.Wait()
	return res
}

// serverPeer returns the name and peer address of a server in a configuration.
func serverPeer(s raft.Server) (serverid.Name, Peer, error) {
	name, hostport, err := serverid.ParseAddress(s.Address)
	return name, Peer{ID: name.Node, Addr: hostport}, err
}

// OtherVoters probes the other voters that include selects and returns those that answer.
func (pr *prober) OtherVoters(ctx context.Context, include func(raft.ServerID) bool) (found []failover.Voter) {
	var ask []Peer
	servers := map[string]raft.Server{}
	for _, s := range pr.n.replica.Servers() {
		if s.Suffrage != raft.Voter || s.ID == pr.n.id.Self.ID() || !include(s.ID) {
			continue
		}
		if _, p, err := serverPeer(s); err == nil {
			ask = append(ask, p)
			servers[p.ID] = s
		}
	}

	for _, p := range pr.each(ctx, ask) {
		if s := servers[p.peer.ID]; p.err == nil && p.resp.Server.ID() == s.ID {
			found = append(found, failover.Voter{Server: s, Answer: p.resp})
		}
	}
	return found
}
