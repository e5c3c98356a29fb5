//go:build linux

package conformance

import (
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
)

// A host is an adapter with its own DNS server, TLS files and routes to the nodes. A fault can therefore spare one client,
// and its effect on each of the others can be checked.
type host struct {
	*trial
	files   *tlsFiles
	routes  map[*clustertest.Node]*route
	granted time.Time // when its job started; zero for a rival
	hasGIL  bool      // see jobClient
}

// connections returns the number of the client's open connections.
func (h *host) connections() (count int) {
	for _, r := range h.routes {
		count += r.Link("").Conns()
	}
	return count
}

// beforeRenewal returns the first moment after now that shortly precedes a renewal of the job's lock, provided that the
// client renews every third of the lease. For a rival it returns now.
func (h *host) beforeRenewal(now time.Time) time.Time {
	if h.granted.IsZero() {
		return now
	}
	const interval = defaultLease / 3
	const lead = 500 * time.Millisecond
	return now.Add(interval - (now.Sub(h.granted)+lead)%interval)
}

func (h *host) resetConnections() {
	h.await("a connection to reset", func() bool { return h.connections() > 0 })
	h.logf("fault: %d connections are reset", h.connections())
	for _, r := range h.routes {
		r.Link("").End(proxy.Reset)
	}
}

// A route is the address of a node as one host sees it: a proxy with the node's port, at another loopback address.
type route struct {
	*proxy.Proxy
	ip netip.Addr
}

// setRoute makes a node reachable at ip. It does not change DNS.
func (h *host) setRoute(n *clustertest.Node, ip netip.Addr) {
	listener, err := net.Listen("tcp", withHost(ip.String(), n.Client))
	must(h.t, err)
	r := &route{proxy.New(listener, n.Client, nil), ip}
	h.t.Cleanup(r.Close)
	h.routes[n] = r
}

// updateDNS publishes the present routes.
func (h *host) updateDNS() {
	for n, r := range h.routes {
		h.dns.SetRecord(hostName(n), r.ip.String())
	}
}

// dropPackets makes connection attempts to a closed route time out, as those to a deleted pod do. It leaves a socket
// there whose accept queue is full, so that the kernel drops each SYN.
func (h *host) dropPackets(r *route) {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(h.t, err)
	h.t.Cleanup(func() { syscall.Close(fd) })
	addr := &syscall.SockaddrInet4{Addr: r.ip.As4(), Port: int(netip.MustParseAddrPort(r.Addr()).Port())}
	must(h.t, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	// A child that is being forked has a copy of the closed listener until its exec.
	clustertest.Eventually(h.t, func() error { return syscall.Bind(fd, addr) })
	must(h.t, syscall.Listen(fd, 0)) // the client's first attempt fills the queue
}

func hostName(n *clustertest.Node) string { return n.ID + ".holdfast.test" }

// withHost replaces the host of an address.
func withHost(host, addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(host, port)
}
