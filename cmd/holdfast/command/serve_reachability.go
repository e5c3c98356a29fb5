package command

import (
	"fmt"
	"net"
	"slices"

	"github.com/holdfast-lock/holdfast/cluster"
)

// reachabilityWarnings describes the listeners that cannot be reached at the address under which they
// are listed or advertised. These are not errors, because a proxy or NAT may connect the two. No name is
// resolved: the check must not wait for DNS, and other machines may get other answers.
func (c *serveConfig) reachabilityWarnings() (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	var own cluster.Peer
	for _, p := range c.node.Peers {
		if p.ID == c.node.NodeID {
			own = p
		}
	}
	for _, p := range c.ports() {
		source, dialed, callers := "--advertise-"+p.name+"-addr is", *p.advertise, "clients"
		if p.name == "peer" {
			source, dialed, callers = "--peers lists "+own.ID+" at", own.Addr, "the other nodes"
		}
		if unreachable(*p.listen, dialed, *p.advertise != "") {
			warn("%s %s, but the node listens on %s, so %s cannot reach it unless that address is forwarded; set --%s-addr %s, or correct the address",
				source, dialed, *p.listen, callers, p.name, dialed)
		}
	}
	local := slices.IndexFunc(c.node.Peers, func(p cluster.Peer) bool { return isLoopback(p.Addr) })
	remote := slices.IndexFunc(c.node.Peers, func(p cluster.Peer) bool { return !isLoopback(p.Addr) })
	if remote < 0 || len(c.node.Peers) == 1 {
		return warnings
	}
	if local >= 0 {
		l, r := c.node.Peers[local], c.node.Peers[remote]
		warn("--peers lists %s at the loopback address %s, which %s at %s cannot reach from another machine; list every node at an address that all others can reach",
			l.ID, l.Addr, r.ID, r.Addr)
	}
	if addr := c.node.AdvertiseClientAddr; isLoopback(addr) {
		flag := "--advertise-client-addr"
		if addr == c.clientAddr {
			flag = "--client-addr"
		}
		warn("clients are redirected to the loopback address %s while this node leads, so those on other machines cannot reach it; set %s to an address that they can reach", addr, flag)
	}
	if addr := c.node.AdvertiseHTTPAddr; isLoopback(addr) {
		warn("HTTP callers are redirected to the loopback address %s while this node leads, so those on other machines cannot reach it; set --http-addr or --advertise-http-addr to an address that they can reach", addr)
	}
	return warnings
}

// unreachable reports whether a connection to dialed would miss a listener on listen. If dialed was
// advertised explicitly, address translation is presumed wherever it is plausible, as with a container's
// published port or a cloud machine's public address.
func unreachable(listen, dialed string, explicit bool) bool {
	listenHost, listenPort, _ := net.SplitHostPort(listen)
	dialedHost, dialedPort, _ := net.SplitHostPort(dialed)
	listenIP, dialedIP := net.ParseIP(listenHost), net.ParseIP(dialedHost)
	switch {
	case listenHost == "" || listenIP.IsUnspecified():
		return !explicit && listenPort != dialedPort
	case isLoopback(listen) != isLoopback(dialed):
		return true
	case listenHost == dialedHost || isLoopback(listen) || !explicit:
		return listenPort != dialedPort || listenIP != nil && dialedIP != nil && !listenIP.Equal(dialedIP)
	}
	return false
}
