package command

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster"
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
		return configf("--peers is missing: list every node of the cluster, including this one, for example --peers n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421")
	}
	c.node.Peers = nil
	for _, item := range c.peers {
		peer, err := parsePeer(item)
		if err != nil {
			return configf("--peers: %v", err)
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
				return configf("--%s-addr %s and --%s-addr %s use the same port: give each its own", other.name, *other.listen, p.name, *p.listen)
			}
		}
	}
	return nil
}

// finish normalizes the port's addresses. An advertised address without a port gets the listener's.
func (p nodePort) finish() (err error) {
	if *p.listen, err = listenAddr(*p.listen, p.defaultPort); err != nil {
		return configf("--%s-addr: %v", p.name, err)
	}
	switch {
	case *p.advertise != "":
		_, port, _ := net.SplitHostPort(*p.listen)
		if n, _ := strconv.Atoi(port); n != 0 {
			p.defaultPort = n
		}
		if *p.advertise, err = tcp.NormalizeEndpoint(*p.advertise, p.defaultPort); err != nil {
			return configf("--advertise-%s-addr: %v", p.name, err)
		}
	case p.name == "peer": // the node's entry in --peers applies
	case isWildcard(*p.listen):
		return configf("--%s-addr %s is a wildcard address and cannot be advertised: set --advertise-%[1]s-addr to a host:port that other machines can reach", p.name, *p.listen)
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

// parsePeer parses an item of --peers: "id=address", or "id: address" as in YAML.
func parsePeer(item string) (cluster.Peer, error) {
	id, addr, ok := strings.Cut(item, "=")
	if !ok {
		id, addr, _ = strings.Cut(item, ": ")
	}
	if id, addr = strings.TrimSpace(id), strings.TrimSpace(addr); id == "" || addr == "" {
		return cluster.Peer{}, fmt.Errorf("%q is not of the form id=host:port, as in n1=10.0.0.1:7421", item)
	}
	addr, err := tcp.NormalizeEndpoint(addr, tcp.DefaultPeerPort)
	if err != nil {
		return cluster.Peer{}, fmt.Errorf("node %q: %w", id, err)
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
	return host == "" || port == "0" || ip != nil && ip.IsUnspecified()
}

func isLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}
