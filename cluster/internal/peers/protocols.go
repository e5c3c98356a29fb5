package peers

import (
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// The protocol versions that a server can report. A version covers the client protocol and the log entries
// and snapshots that it needs.
const (
	ProtocolUnknown  = 0 // no report yet
	ProtocolBasic    = wire.Version
	ProtocolExtended = wire.Version2
	ProtocolPause    = 3 // adds the pause to the log and the snapshots; the client protocol stays at version 2
)

// maxProtocolReports is the number of reports at which those of non-members are dropped.
const maxProtocolReports = 256

// Protocols holds the protocol version and HTTP API address that each peer last reported. It includes
// non-members, because nodes probe each other before they have a configuration.
type Protocols struct {
	self    raft.ServerID
	own     Report
	table   *fsm.Table
	members func() []raft.Server

	mu       sync.Mutex
	reported map[raft.ServerID]Report // guarded by mu
}

// A Report is what a server has said about itself. The address of its HTTP API travels in probes, because the stored
// format of a Takeover has no field for it.
type Report struct {
	Version  uint8
	HTTPAddr string // empty if it has no HTTP API
}

// NewProtocols returns the reports of a server that knows only its own. members returns the latest configuration.
func NewProtocols(self raft.ServerID, own Report, table *fsm.Table, members func() []raft.Server) *Protocols {
	return &Protocols{self: self, own: own, table: table, members: members, reported: map[raft.ServerID]Report{}}
}

// Record keeps the protocol version that a peer has reported.
func (p *Protocols) Record(peer raft.ServerID, version uint8) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.reported) >= maxProtocolReports {
		members := p.members()
		maps.DeleteFunc(p.reported, func(id raft.ServerID, _ Report) bool {
			return !slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == id })
		})
	}

	report := p.reported[peer]
	report.Version = max(version, ProtocolBasic) // a release that sends no version has reported too
	p.reported[peer] = report
}

// RecordHTTPAddr adds the address of a peer's HTTP API to its report. It ignores a peer that has not reported its
// version. An invalid address counts as none.
func (p *Protocols) RecordHTTPAddr(peer raft.ServerID, addr string) {
	if CheckAddr(addr, true) != nil {
		addr = ""
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if report, ok := p.reported[peer]; ok {
		p.reported[peer] = Report{Version: report.Version, HTTPAddr: addr}
	}
}

// Of returns what a server last reported, or the zero value.
func (p *Protocols) Of(server raft.ServerID) Report {
	if server == p.self {
		return p.own
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reported[server]
}

// MemberWith returns the node ID of a member that last reported the given version. It returns "" if there is
// none, or if the table is extended: every member that can still apply the log then has version 2.
func (p *Protocols) MemberWith(protocol uint8) string {
	if p.table.Extended() {
		return ""
	}
	for _, s := range p.members() {
		if p.Of(s.ID).Version == protocol {
			return serverid.NodeOf(s.ID)
		}
	}
	return ""
}

// AwaitsReport reports whether extended operations are held up by a member that has not reported.
func (p *Protocols) AwaitsReport() bool { return p.MemberWith(ProtocolUnknown) != "" }
