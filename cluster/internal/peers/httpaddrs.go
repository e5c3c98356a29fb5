package peers

import (
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// maxHTTPAddrs is the number of addresses at which those of non-members are dropped.
const maxHTTPAddrs = 256

// HTTPAddrs holds the address of the HTTP API that each server last advertised. It travels in probes, because the stored
// format of a Takeover has no field for it. Non-members are included, because nodes probe each other before they have
// a configuration.
type HTTPAddrs struct {
	self    raft.ServerID
	own     string
	members func() []raft.Server

	mu         sync.Mutex
	advertised map[raft.ServerID]string // guarded by mu
}

// NewHTTPAddrs returns the addresses of a server that knows only its own. members returns the latest configuration.
func NewHTTPAddrs(self raft.ServerID, own string, members func() []raft.Server) *HTTPAddrs {
	return &HTTPAddrs{self: self, own: own, members: members, advertised: map[raft.ServerID]string{}}
}

// Record keeps the address that a peer has advertised. An invalid address counts as none.
func (a *HTTPAddrs) Record(peer raft.ServerID, addr string) {
	if CheckAddr(addr, true) != nil {
		addr = ""
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.advertised) >= maxHTTPAddrs {
		members := a.members()
		maps.DeleteFunc(a.advertised, func(id raft.ServerID, _ string) bool {
			return !slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == id })
		})
	}
	a.advertised[peer] = addr
}

// Of returns a server's address, or "" if it has no HTTP API or has not advertised one.
func (a *HTTPAddrs) Of(server raft.ServerID) string {
	if server == a.self {
		return a.own
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	return a.advertised[server]
}
