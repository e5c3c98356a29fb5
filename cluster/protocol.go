package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/wire"
)

// The protocol versions that a server can report. A version covers the client protocol and the log entries
// and snapshots that it needs.
const (
	protocolUnknown  = 0 // no report yet
	protocolBasic    = wire.Version
	protocolExtended = wire.Version2
)

// maxProtocolReports is the number of reports at which those of non-members are dropped.
const maxProtocolReports = 256

// peerProtocols holds the protocol version and HTTP API address that each peer last reported. It includes
// non-members, because nodes probe each other before they have a configuration.
type peerProtocols struct {
	n        *Node
	mu       sync.Mutex
	reported map[raft.ServerID]protocolReport // guarded by mu
}

// A protocolReport is what a server has said about itself. The address of its HTTP API travels in probes and not in its
// Takeover, because older releases could not decode a Takeover with another field.
type protocolReport struct {
	version     uint8
	httpAddr    string // empty if it has no HTTP API
	takesWaited bool   // see Status.LeaderTakesWaited
}

// record keeps the protocol version that a peer has reported.
func (p *peerProtocols) record(peer raft.ServerID, version uint8) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reported) >= maxProtocolReports {
		members := p.n.replica.Servers()
		maps.DeleteFunc(p.reported, func(id raft.ServerID, _ protocolReport) bool {
			return !slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == id })
		})
	}

	report := p.reported[peer]
	report.version = max(version, protocolBasic) // a release that sends no version has reported too
	p.reported[peer] = report
}

// recordHTTPAPI adds the address of a peer's HTTP API to its report. It ignores a peer that has not reported its
// version. An invalid address counts as none.
func (p *peerProtocols) recordHTTPAPI(peer raft.ServerID, addr string, takesWaited bool) {
	if peers.CheckAddr(addr, true) != nil {
		addr = ""
		takesWaited = false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if report, ok := p.reported[peer]; ok {
		p.reported[peer] = protocolReport{version: report.version, httpAddr: addr, takesWaited: takesWaited}
	}
}

// of returns what a server last reported, or the zero value.
func (p *peerProtocols) of(server raft.ServerID) protocolReport {
	if n := p.n; server == n.id.Self.ID() {
		return protocolReport{
			version:     cmp.Or(n.opt.protocol, protocolExtended),
			httpAddr:    n.cfg.AdvertiseHTTPAddr,
			takesWaited: true,
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reported[server]
}

// memberWith returns the node ID of a member that last reported the given version. It returns "" if there is
// none, or if the table is extended: every member that can still apply the log then has version 2.
func (p *peerProtocols) memberWith(protocol uint8) string {
	if p.n.table.Extended() {
		return ""
	}
	for _, s := range p.n.replica.Servers() {
		if p.of(s.ID).version == protocol {
			return serverid.NodeOf(s.ID)
		}
	}
	return ""
}

// awaitsReport reports whether extended operations are held up by a member that has not reported.
func (p *peerProtocols) awaitsReport() bool { return p.memberWith(protocolUnknown) != "" }

// checkAdmissible refuses a server that could not apply the log. The server must have reported.
func (p *peerProtocols) checkAdmissible(server raft.ServerID) error {
	if p.n.table.Extended() && p.of(server).version < protocolExtended {
		return fmt.Errorf("%w: node %s runs an older release that cannot read this cluster's data, "+
			"because features of protocol version 2 have been used: upgrade that node",
			ErrRefused, serverid.NodeOf(server))
	}
	return nil
}
