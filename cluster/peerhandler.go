package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/membership"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// peerHandler implements transport.Handler.
type peerHandler struct{ n *Node }

// Probe returns this node's answer to a probe.
func (h peerHandler) Probe() transport.ProbeResponse {
	n := h.n
	resp := transport.ProbeResponse{
		Run: n.runID, Founders: n.cfg.initialMembers(), Role: string(RoleStopped),
		ClientAddr: n.cfg.AdvertiseClientAddr, AdminAddr: n.cfg.AdvertiseAdminAddr, Version: n.cfg.Version,
		HTTPAddr: n.cfg.AdvertiseHTTPAddr,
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
		resp.Init = n.joiner.openInits.Load() > 0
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
	resp.EverMembers = n.members.Report()

	// A superseded node reports no leader, although raft still makes a recovered node the leader of its cluster of one.
	if addr, id := n.replica.Leader(); !n.others.isSuperseded() {
		resp.LeaderID = string(id)
		resp.LeaderAddr = string(addr)
	}

	resp.Servers = replica.ServerInfos(r.GetConfiguration().Configuration())
	resp.Configuration = n.replica.Divergence().AppliedConfiguration()
	return resp
}

// Ping answers a peer's ping. See pingRequest for what a ping can ask.
func (h peerHandler) Ping(raw json.RawMessage) any {
	n := h.n
	var req pingRequest
	_ = json.Unmarshal(raw, &req) // a field that this release cannot decode requests nothing

	if req.Handover != "" {
		n.handovers.SetLatest(req.Handover)
	}

	if req.State {
		return n.monitor.answer(req)
	}
	if !req.Measure {
		return pingResponse{}
	}
	return pingResponse{Report: n.health.ask()}
}

// Join passes a join request to the leader's membership loop.
func (h peerHandler) Join(ctx context.Context, from serverid.Name, req transport.JoinRequest) transport.JoinResponse {
	m := h.n.membership.Load()
	if m == nil {
		return transport.JoinResponse{State: transport.JoinMoved}
	}
	return m.Join(ctx, from, req)
}

// Forward passes a member's forwarded request to the handler that Node.OnRelay has set.
func (h peerHandler) Forward(ctx context.Context, from serverid.Name, request json.RawMessage) transport.ForwardResponse {
	n := h.n
	handler := n.forwardHandler.Load()
	if handler == nil {
		return transport.ForwardResponse{Refused: "it does not accept forwarded requests"}
	}

	// Check the committed configuration: any node can claim to be a member.
	conf, _ := n.replica.Applier().CommittedConf()
	if !membership.Contains(conf, from) {
		return transport.ForwardResponse{Refused: fmt.Sprintf("%s is not a member: send the request to a member", from.Node)}
	}

	return transport.ForwardResponse{Answer: (*handler)(ctx, from.Node, request)}
}

func (h peerHandler) Advertised(peer serverid.Name, addr string) {
	h.n.httpAddrs.Record(peer.ID(), addr)
}

// Hosts returns a node's hosts in the peer list and the latest configuration, and those in the configurations
// that listed peers reported when they were probed. Without the latter, a node that was down during a
// membership change would reject the new leader, and with it the log that introduces that leader.
func (h peerHandler) Hosts(node string) (listed, reported []string) {
	n := h.n
	hostOf := func(p peers.Peer) []string {
		if host, _, err := net.SplitHostPort(p.Addr); err == nil && p.ID == node {
			return []string{host}
		}
		return nil
	}

	for _, p := range n.cfg.Peers {
		listed = append(listed, hostOf(peers.Peer(p))...)
	}
	for _, s := range n.replica.Servers() {
		if _, p, err := peers.FromServer(s); err == nil {
			listed = append(listed, hostOf(p)...)
		}
	}

	n.discovery.reportedServers.Range(func(_, servers any) bool {
		for _, s := range servers.([]transport.ServerInfo) {
			if _, p, err := peers.FromServer(raft.Server{Address: raft.ServerAddress(s.Addr)}); err == nil {
				reported = append(reported, hostOf(p)...)
			}
		}
		return true
	})
	return listed, reported
}
