package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// The address of a node's HTTP API travels in probes and not in its Takeover, because older releases could
// not decode a Takeover with another field.

func (n *Node) recordHTTPAddr(peer serverid.Name, addr string) {
	if checkAddr(addr, true) != nil {
		addr = ""
	}
	p := &n.protocols
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reported[peer.ID()] != protocolUnknown {
		p.httpAddrs[peer.ID()] = addr
	}
}

// httpAddrOf returns the HTTP API address that a server last reported, or "".
func (n *Node) httpAddrOf(server raft.ServerID) string {
	if server == n.id.Self.ID() {
		return n.cfg.AdvertiseHTTPAddr
	}
	n.protocols.mu.Lock()
	defer n.protocols.mu.Unlock()
	return n.protocols.httpAddrs[server]
}
