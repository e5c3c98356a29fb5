package transport

import (
	"net"
	"runtime"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// pools holds the connections on which this node sends Raft RPCs. A raft.NetworkTransport discards an idle connection
// only when an RPC fails on it, and can close only all of its connections together. Each server address therefore has a
// NetworkTransport of its own, which is closed when that address leaves the configuration.
type pools struct {
	open func() *raft.NetworkTransport

	mu        sync.Mutex
	byAddress map[raft.ServerAddress]*raft.NetworkTransport // guarded by mu
}

// to returns the pool for an address, and creates it if needed.
func (p *pools) to(address raft.ServerAddress) *raft.NetworkTransport {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byAddress[address] == nil {
		p.byAddress[address] = p.open()
	}
	return p.byAddress[address]
}

// AppendEntries implements appendSender.
func (p *pools) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return p.to(target).AppendEntries(id, target, req, resp)
}

// removeExcept removes and returns the pools of all addresses but those of the servers.
func (p *pools) removeExcept(servers []raft.Server) (removed []*raft.NetworkTransport) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for address, pool := range p.byAddress {
		if !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Address == address }) {
			removed = append(removed, pool)
			delete(p.byAddress, address)
		}
	}
	return removed
}

// KeepConnsTo closes the Raft connections that this node has dialed to any other address than those of the servers. It
// fails no RPC: one in flight closes its connection when it ends, and a later one dials again. A leader can thus still
// tell a server of its removal.
func (t *Transport) KeepConnsTo(servers []raft.Server) {
	for _, pool := range t.pools.removeExcept(servers) {
		_ = pool.Close()    // first, so that no connection returns to the pool
		pool.CloseStreams() // closes the idle ones
	}
}

// dialOnly is the raft.StreamLayer of a pool. Its connections belong to the Stream, and close with it.
type dialOnly struct{ *Stream }

// Accept ends the goroutine that a NetworkTransport starts to accept connections. After an error it would try again.
func (dialOnly) Accept() (net.Conn, error) {
	runtime.Goexit()
	return nil, errClosed
}

// Close leaves the Stream open.
func (dialOnly) Close() error { return nil }
