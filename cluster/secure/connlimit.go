package secure

import (
	"net"
	"net/netip"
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
	if h.Max > 0 && h.Add(c, 1) > h.Max {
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
	if n = h.open[host]; n == 0 {
		delete(h.open, host)
	}
	return n
}

// Crowd is a FIFO list of pending connections, such as those that have not completed a handshake. When
// there are too many, the caller evicts the oldest. A prompt client thus gets through however many
// idle connections are opened.
type Crowd struct {
	mu   sync.Mutex
	list []net.Conn
}

// Enter adds c. It returns the total number of connections and the number from c's address.
func (w *Crowd) Enter(c net.Conn) (all, sameHost int) {
	host, _ := hostOf(c)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = append(w.list, c)
	for _, c := range w.list {
		if other, ok := hostOf(c); ok && other == host {
			sameHost++
		}
	}
	return len(w.list), sameHost
}

// Join adds c without computing the counts that Enter returns.
func (w *Crowd) Join(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = append(w.list, c)
}

// Leave removes c if it is present.
func (w *Crowd) Leave(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.list, c); i >= 0 {
		w.list = slices.Delete(w.list, i, i+1)
	}
}

// Oldest removes and returns the oldest connection, or nil if there is none.
func (w *Crowd) Oldest() net.Conn { return w.oldest(func(net.Conn) bool { return true }) }

// OldestLike is like Oldest, but considers only connections from the same address as c.
func (w *Crowd) OldestLike(c net.Conn) net.Conn {
	host, _ := hostOf(c)
	return w.oldest(func(c net.Conn) bool { other, _ := hostOf(c); return other == host })
}

func (w *Crowd) oldest(match func(net.Conn) bool) (c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.IndexFunc(w.list, match); i >= 0 {
		c = w.list[i]
		w.list = slices.Delete(w.list, i, i+1)
	}
	return c
}

// hostOf returns c's remote IP address. An IPv6 address is truncated to its /64 prefix, because a
// single machine can use the whole prefix.
func hostOf(c net.Conn) (netip.Addr, bool) {
	tcp, ok := c.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return netip.Addr{}, false
	}
	ip := tcp.AddrPort().Addr().Unmap()
	if ip.Is6() {
		p, _ := ip.WithZone("").Prefix(64)
		ip = p.Addr()
	}
	return ip, true
}

// Local reports whether c comes from a loopback address.
func Local(c net.Conn) bool {
	tcp, ok := c.RemoteAddr().(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
