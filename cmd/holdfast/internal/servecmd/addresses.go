package servecmd

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/redact"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// nodePort describes one of a node's ports.
type nodePort struct {
	name              string // as in --NAME-addr and --advertise-NAME-addr
	listen, advertise *string
	defaultPort       int
}

func (c *serveConfig) ports() []nodePort {
	ports := []nodePort{
		{"client", &c.clientAddr, &c.node.AdvertiseClientAddr, tcp.DefaultClientPort},
		{"peer", &c.node.PeerAddr, &c.node.AdvertisePeerAddr, tcp.DefaultPeerPort},
		{"admin", &c.adminAddr, &c.node.AdvertiseAdminAddr, tcp.DefaultAdminPort},
	}
	if c.httpAddr != "" {
		ports = append(ports, nodePort{"http", &c.httpAddr, &c.node.AdvertiseHTTPAddr, tcp.DefaultHTTPPort})
	}
	return ports
}

// finishAddresses converts every address to host:port and derives the advertised ones that are not set.
func (c *serveConfig) finishAddresses() error {
	if len(c.peers) == 0 {
		return exit.Configf("--peers is missing: list every node of the cluster, including this one, for example --peers n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421")
	}
	c.node.Peers = nil
	for i, item := range c.peers {
		peer, err := ParsePeer(item)
		if err != nil {
			return exit.Configf("--peers: %v", redact.AddressError(err, peerForm, c.peers[i:]...))
		}
		c.node.Peers = append(c.node.Peers, peer)
	}
	if c.httpAddr == "" {
		c.node.AdvertiseHTTPAddr = "" // so that clearing --http-addr alone turns the API off
	}
	ports := c.ports()
	for i, p := range ports {
		if err := p.finish(); err != nil {
			return err
		}
		for _, other := range ports[:i] {
			if samePort(*p.listen, *other.listen) {
				return exit.Configf("--%s-addr %s and --%s-addr %s use the same port: give each its own", other.name, *other.listen, p.name, *p.listen)
			}
		}
	}
	return nil
}

// finish normalizes the port's addresses. An advertised address without a port gets the listener's.
func (p nodePort) finish() (err error) {
	if *p.listen, err = listenAddr(*p.listen, p.defaultPort); err != nil {
		return exit.Configf("--%s-addr: %v", p.name, err)
	}
	switch {
	case *p.advertise != "":
		_, port, _ := net.SplitHostPort(*p.listen)
		if n, _ := strconv.Atoi(port); n != 0 {
			p.defaultPort = n
		}
		if *p.advertise, err = tcp.NormalizeEndpoint(*p.advertise, p.defaultPort); err != nil {
			return exit.Configf("--advertise-%s-addr: %v", p.name, err)
		}
	case p.name == "peer": // the node's entry in --peers applies
	case isWildcard(*p.listen):
		return exit.Configf("--%s-addr %s is a wildcard address and cannot be advertised: set --advertise-%[1]s-addr to a host:port that other machines can reach", p.name, *p.listen)
	default:
		*p.advertise = *p.listen
	}
	return nil
}

// listenAddr normalizes a listen address. Unlike an address to dial, it may have port 0, for any free port.
func listenAddr(addr string, defaultPort int) (string, error) {
	if _, port, err := net.SplitHostPort(addr); err == nil && (port == "0" || port == "") {
		return addr, nil
	}
	return tcp.NormalizeEndpoint(addr, defaultPort)
}

// peerForm is the remedy for an item of --peers that contains "@".
const peerForm = "use id=host:port, without credentials or options"

// ParsePeer parses an item of --peers: "id=address", or "id: address" as in YAML.
func ParsePeer(item string) (cluster.Peer, error) {
	id, addr, ok := strings.Cut(item, "=")
	if !ok {
		id, addr, _ = strings.Cut(item, ": ")
	}
	id = strings.TrimSpace(id)
	addr = strings.TrimSpace(addr)
	if id == "" || addr == "" {
		err := fmt.Errorf("%q is not of the form id=host:port, as in n1=10.0.0.1:7421", item)
		return cluster.Peer{}, redact.AddressError(err, peerForm, item)
	}
	addr, err := tcp.NormalizeEndpoint(addr, tcp.DefaultPeerPort)
	if err != nil {
		return cluster.Peer{}, redact.AddressError(fmt.Errorf("node %q: %w", id, err), peerForm, item)
	}
	return cluster.Peer{ID: id, Addr: addr}, nil
}

// samePort reports whether listeners on the two addresses would conflict.
func samePort(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	return portA == portB && portA != "0" && (hostA == hostB || isWildcard(a) || isWildcard(b))
}

// isWildcard reports whether addr has an unspecified host or port 0. Neither can be advertised.
func isWildcard(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return host == "" || port == "0" || (ip != nil && ip.IsUnspecified())
}

func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || (ip != nil && ip.IsLoopback()))
}

// reachabilityWarnings describes the listeners that cannot be reached at the address under which they
// are listed or advertised. These are not errors, because a proxy or NAT may connect the two. No name is
// resolved here, because other machines may get other answers. See also loopbackNameWarnings.
func (c *serveConfig) reachabilityWarnings() (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	var own cluster.Peer
	for _, p := range c.node.Peers {
		if p.ID == c.node.NodeID {
			own = p
		}
	}
	for _, p := range c.ports() {
		source := "--advertise-" + p.name + "-addr is"
		dialed := *p.advertise
		callers := "clients"
		if p.name == "peer" {
			source = "--peers lists " + own.ID + " at"
			dialed = own.Addr
			callers = "the other nodes"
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
		l := c.node.Peers[local]
		r := c.node.Peers[remote]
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
	listenIP := net.ParseIP(listenHost)
	dialedIP := net.ParseIP(dialedHost)
	switch {
	case listenHost == "" || listenIP.IsUnspecified():
		return !explicit && listenPort != dialedPort
	case isLoopback(listen) != isLoopback(dialed):
		return true
	case listenHost == dialedHost || isLoopback(listen) || !explicit:
		return listenPort != dialedPort || (listenIP != nil && dialedIP != nil && !listenIP.Equal(dialedIP))
	}
	return false
}
