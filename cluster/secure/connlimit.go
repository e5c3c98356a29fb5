package secure

import (
	"container/list"
	"net"
	"net/netip"
	"sync"
)

// Hosts counts the open connections per remote address, for limits that keep one machine from using up all of a
// node's connections. The zero value is ready.
type Hosts struct {
	mu   sync.Mutex
	open map[netip.Addr]int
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
// A whole fleet can be pending, so every method takes constant time.
type PendingConns struct {
	mu      sync.Mutex
	all     list.List                 // of *pendingConn, oldest first
	byHost  map[netip.Addr]*list.List // the same for each address
	entries map[net.Conn]*pendingConn
}

// pendingConn is a connection's entry in the lists of PendingConns.
type pendingConn struct {
	conn          net.Conn
	host          netip.Addr
	inAll, inHost *list.Element
}

// Enter adds c as the newest connection, or moves it there. It returns the total number of connections and the number
// from c's address.
func (p *PendingConns) Enter(c net.Conn) (all, sameHost int) {
	host, isTCP := hostOf(c)
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.entries == nil {
		p.entries = make(map[net.Conn]*pendingConn)
		p.byHost = make(map[netip.Addr]*list.List)
	}
	if earlier := p.entries[c]; earlier != nil {
		p.remove(earlier)
	}
	ofHost := p.byHost[host]
	if ofHost == nil {
		ofHost = list.New()
		p.byHost[host] = ofHost
	}

	entry := &pendingConn{conn: c, host: host}
	entry.inAll = p.all.PushBack(entry)
	entry.inHost = ofHost.PushBack(entry)
	p.entries[c] = entry

	// Connections without a TCP address share the list of the zero address, but do not count as one host.
	if isTCP {
		sameHost = ofHost.Len()
	}
	return p.all.Len(), sameHost
}

// Leave removes c if it is present.
func (p *PendingConns) Leave(c net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if entry := p.entries[c]; entry != nil {
		p.remove(entry)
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
	delete(p.entries, entry.conn)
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
