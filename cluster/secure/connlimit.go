package secure

import (
	"container/list"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"sync"
)

// Hosts limits the open connections per remote address, so that one machine cannot use up all of a
// node's connections. Set Max before use; no other initialization is needed.
type Hosts struct {
	Max int // connections per address; 0 means unlimited

	mu   sync.Mutex
	open map[netip.Addr]int
}

// Enter counts a new connection. It returns false, without counting it, if its address is at the
// limit.
func (h *Hosts) Enter(c net.Conn) bool {
	if h.Max <= 0 {
		return true
	}

	open := h.Add(c, 1)
	if open > h.Max {
		h.Add(c, -1)
		return false
	}
	return true
}

// Leave releases a connection that Enter admitted.
func (h *Hosts) Leave(c net.Conn) {
	if h.Max > 0 {
		h.Add(c, -1)
	}
}

// Add adds n to the count for c's remote address and returns the new count. It returns 0 for a
// connection without a TCP address.
func (h *Hosts) Add(c net.Conn, n int) int {
	host, ok := hostOf(c)
	if !ok {
		return 0
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open == nil {
		h.open = make(map[netip.Addr]int)
	}

	h.open[host] += n
	n = h.open[host]
	if n == 0 {
		delete(h.open, host)
	}
	return n
}

// PendingConns is a FIFO list of pending connections, such as those that have not completed a handshake. When
// there are too many, the caller evicts the oldest. A prompt client thus gets through however many
// idle connections are opened.
//
// A whole fleet can be pending, so every method takes constant time for comparable connections.
type PendingConns struct {
	mu      sync.Mutex
	all     list.List                   // of *pendingConn, oldest first
	byHost  map[netip.Addr]*list.List   // the same for each address
	entries map[net.Conn][]*pendingConn // by keyOf; one for each time that the connection was added
}

// pendingConn is a connection's entry in the lists of PendingConns.
type pendingConn struct {
	conn          net.Conn
	host          netip.Addr
	inAll, inHost *list.Element
}

// keyOf returns c, or nil if c is not comparable and would cause a panic as a map key.
func keyOf(c net.Conn) net.Conn {
	if !reflect.ValueOf(c).Comparable() {
		return nil
	}
	return c
}

// Enter adds c. It returns the total number of connections and the number from c's address.
func (p *PendingConns) Enter(c net.Conn) (all, sameHost int) {
	host, isTCP := hostOf(c)
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.entries == nil {
		p.entries = make(map[net.Conn][]*pendingConn)
		p.byHost = make(map[netip.Addr]*list.List)
	}
	ofHost := p.byHost[host]
	if ofHost == nil {
		ofHost = list.New()
		p.byHost[host] = ofHost
	}

	entry := &pendingConn{conn: c, host: host}
	entry.inAll = p.all.PushBack(entry)
	entry.inHost = ofHost.PushBack(entry)
	key := keyOf(c)
	p.entries[key] = append(p.entries[key], entry)

	// Connections without a TCP address share the list of the zero address, but do not count as one host.
	if isTCP {
		sameHost = ofHost.Len()
	}
	return p.all.Len(), sameHost
}

// Join is Enter without the counts.
func (p *PendingConns) Join(c net.Conn) { p.Enter(c) }

// Leave removes c if it is present.
func (p *PendingConns) Leave(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, entry := range p.entries[keyOf(c)] {
		if entry.conn == c {
			p.remove(entry)
			return
		}
	}
}

// Oldest removes and returns the oldest connection, or nil if there is none.
func (p *PendingConns) Oldest() net.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeFirst(&p.all)
}

// OldestLike is like Oldest, but considers only connections from the same address as c.
func (p *PendingConns) OldestLike(c net.Conn) net.Conn {
	host, _ := hostOf(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeFirst(p.byHost[host])
}

func (p *PendingConns) takeFirst(conns *list.List) net.Conn {
	if conns == nil || conns.Len() == 0 {
		return nil
	}
	entry := conns.Front().Value.(*pendingConn)
	p.remove(entry)
	return entry.conn
}

func (p *PendingConns) remove(entry *pendingConn) {
	key := keyOf(entry.conn)
	p.entries[key] = slices.DeleteFunc(p.entries[key], func(other *pendingConn) bool { return other == entry })
	if len(p.entries[key]) == 0 {
		delete(p.entries, key)
	}

	p.all.Remove(entry.inAll)
	ofHost := p.byHost[entry.host]
	ofHost.Remove(entry.inHost)
	if ofHost.Len() == 0 {
		delete(p.byHost, entry.host)
	}
}

// hostOf returns c's remote IP address. An IPv6 address counts in full: the machines of a subnet share
// its /64 prefix, so a limit on the prefix would let one of them lock out the others.
func hostOf(c net.Conn) (netip.Addr, bool) {
	tcp, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.Addr{}, false
	}

	// A dual-stack listener reports IPv4 peers as mapped IPv6 addresses.
	return tcp.AddrPort().Addr().Unmap(), true
}

// Local reports whether c comes from a loopback address.
func Local(c net.Conn) bool {
	tcp, ok := c.RemoteAddr().(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
