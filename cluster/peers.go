package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// peerHandler implements transport.Handler.
type peerHandler struct{ n *Node }

func (h peerHandler) Probe() transport.ProbeResponse { return h.n.probes.Answer() }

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
	n := h.n
	m := n.membership.Load()
	if m == nil {
		return transport.JoinResponse{State: transport.JoinMoved}
	}
	if err := checkAddr(req.Addr, true); err != nil {
		return transport.JoinResponse{State: transport.JoinRefused, Reason: fmt.Sprintf("invalid peer address %q: %v", req.Addr, err)}
	}

	ctx, cancel := context.WithTimeout(ctx, n.cfg.JoinTimeout)
	defer cancel()
	var resp transport.JoinResponse
	err := m.do(ctx, func(ctx context.Context) (err error) {
		resp, err = m.admit(ctx, from, req)
		return err
	})

	switch {
	case err == nil:
		return resp
	case errors.Is(err, ErrNotLeader):
		return transport.JoinResponse{State: transport.JoinMoved}
	}

	n.warnings.Warn(n.log, "join "+from.String(), "cannot add the node yet", "server", from.String(), "reason", err)
	return transport.JoinResponse{State: transport.JoinLater, Reason: err.Error()}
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
	if own, _, err := findIncarnations(conf, from); err != nil || own == nil {
		return transport.ForwardResponse{Refused: fmt.Sprintf("%s is not a member: send the request to a member", from.Node)}
	}

	return transport.ForwardResponse{Answer: (*handler)(ctx, from.Node, request)}
}

func (h peerHandler) Reported(peer serverid.Name, protocol uint8) {
	h.n.protocols.record(peer.ID(), protocol)
}

func (h peerHandler) Advertised(peer serverid.Name, addr string, takesWaited bool) {
	h.n.protocols.recordHTTPAPI(peer.ID(), addr, takesWaited)
}

// Hosts returns a node's hosts in the peer list and the latest configuration, and those in the configurations
// that listed peers reported when they were probed. Without the latter, a node that was down during a
// membership change would reject the new leader, and with it the log that introduces that leader.
func (h peerHandler) Hosts(node string) (listed, reported []string) {
	n := h.n
	hostOf := func(p Peer) []string {
		if host, _, err := net.SplitHostPort(p.Addr); err == nil && p.ID == node {
			return []string{host}
		}
		return nil
	}

	for _, p := range n.cfg.Peers {
		listed = append(listed, hostOf(p)...)
	}
	for _, s := range n.replica.Servers() {
		if _, p, err := serverPeer(s); err == nil {
			listed = append(listed, hostOf(p)...)
		}
	}

	n.joiner.reportedServers.Range(func(_, servers any) bool {
		for _, s := range servers.([]transport.ServerInfo) {
			if _, p, err := serverPeer(raft.Server{Address: raft.ServerAddress(s.Addr)}); err == nil {
				reported = append(reported, hostOf(p)...)
			}
		}
		return true
	})
	return listed, reported
}
