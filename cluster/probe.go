package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/failover"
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

// Answer implements failover.Prober.
func (pr *prober) Answer() transport.ProbeResponse {
	n := pr.n
	resp := transport.ProbeResponse{
		Run: pr.runID, Founders: n.cfg.initialMembers(), Role: string(RoleStopped),
		ClientAddr: n.cfg.AdvertiseClientAddr, AdminAddr: n.cfg.AdvertiseAdminAddr, Version: n.cfg.Version,
		HTTPAddr: n.cfg.AdvertiseHTTPAddr, TakesWaited: true,
	}
	resp.State = n.monitor.ownState()
	resp.Slow = n.handovers.IsLastChoice(resp.State.Fsync)
	n.departure.describe(&resp)
	r := n.raft.Load()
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
	resp.Crashed = string(n.crashes.CrashedLeader()) // before LastIndex, which is final once this is set
	resp.Term = r.CurrentTerm()
	resp.LastIndex = r.LastIndex()
	resp.Applied = r.AppliedIndex()
	resp.Role = string(n.role())
	resp.Recovered = n.others.isRecovered()
	resp.Cluster = n.clusterID()                          // read second: a recovered node must not answer with neither
	if addr, id := n.leader(); !n.others.isSuperseded() { // a recovered node is raft's leader even then
		resp.LeaderID = string(id)
		resp.LeaderAddr = string(addr)
	}
	resp.Servers = serverInfos(r.GetConfiguration().Configuration())
	resp.Configuration = n.divergence.appliedConfiguration()
	return resp
}

func serverInfos(conf raft.Configuration) (infos []transport.ServerInfo) {
	for _, s := range conf.Servers {
		infos = append(infos, transport.ServerInfo{ID: string(s.ID), Addr: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return infos
}

// probeResult is the outcome of one probe.
type probeResult struct {
	peer Peer
	resp transport.ProbeResponse
	err  error

	other *sighting // set with err if the peer belongs to another cluster; see otherClusters.screen
}

// isFromLeader reports whether the peer has answered as a leader that serves clients.
func (p probeResult) isFromLeader() bool { return p.err == nil && Role(p.resp.Role) == RoleLeader }

// all concurrently probes every other node in the peer list, and the members that are not listed,
// because a cluster can outgrow the list that a node was started with. It records the configuration that
// each one reports. A node of another cluster counts as an error.
func (pr *prober) all(ctx context.Context) []probeResult { return pr.allWithin(ctx, probeTimeout) }

func (pr *prober) allWithin(ctx context.Context, timeout time.Duration) []probeResult {
	n := pr.n
	ask := slices.Clone(n.cfg.Peers)
	home := map[serverid.Name]string{} // addresses in the configuration
	for _, s := range n.servers() {
		if name, p, err := serverPeer(s); err == nil {
			home[name] = p.Addr
			if !slices.Contains(ask, p) {
				ask = append(ask, p)
			}
		}
	}
	ask = slices.DeleteFunc(ask, func(p Peer) bool { return p.ID == n.cfg.NodeID })
	res := concurrently(ctx, timeout, ask, func(ctx context.Context, p Peer) probeResult {
		return n.others.screen(ctx, pr.one(ctx, p))
	})
	n.others.conclude(res)
	for _, p := range res {
		if p.err == nil {
			n.joiner.reportedServers.Store(p.peer.ID, p.resp.Servers)
			if home[p.resp.Server] == p.peer.Addr { // the process at the configured address wins over any clone
				// Any other process may be a copy with a history of its own, which must not stop this node.
				n.divergence.comparePeerConfiguration(p.resp)
				n.stream.ClearMoved(p.resp.Server)
				delete(home, p.resp.Server)
			}
		}
	}
	for _, p := range res {
		if _, away := home[p.resp.Server]; away && p.err == nil {
			n.stream.SetMoved(p.resp.Server, p.peer.Addr)
		}
	}
	return res
}

func (pr *prober) each(ctx context.Context, peers []Peer) []probeResult {
	return concurrently(ctx, probeTimeout, peers, pr.one)
}

func (pr *prober) one(ctx context.Context, p Peer) probeResult {
	resp, err := pr.n.stream.Probe(ctx, p.ID, p.Addr)
	if err == nil {
		pr.n.monitor.record(resp.Server.ID(), resp.State)
	}
	return probeResult{peer: p, resp: resp, err: err}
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
	for _, s := range pr.n.servers() {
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
