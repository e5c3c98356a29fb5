package clustertest

import (
	"bufio"
	"net"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

// proxies are in front of a node's ports. Both are nil without StartProxied.
type proxies struct{ client, peer *proxy.Proxy }

// path is one direction between two nodes, by node ID.
type path struct{ from, to string }

// StartProxied is Start with a proxy in front of every client port and peer port. The nodes advertise
// the proxies' addresses. Node.Client remains the node's own address, which bypasses all faults.
func StartProxied(t testing.TB, size int, flags ...string) *Cluster {
	t.Helper()
	c := newCluster(t, &Cluster{Flags: flags, proxied: true}, size)
	c.Start()
	c.WaitReady()
	return c
}

// interpose puts proxies in front of the node's addresses.
func (n *Node) interpose() {
	n.t.Helper()
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", testport.Addr(testport.Reserve(n.t, 1)))
		if err != nil {
			n.t.Fatal(err)
		}
		return ln
	}
	n.via.client = proxy.New(listen(), n.Client, nil)
	if !n.c.directPeers {
		n.via.peer = proxy.New(listen(), n.Peer, dialerID)
	}
}

func (n *Node) closeProxies() {
	if n.via.client != nil {
		n.via.client.Close()
	}
	if n.via.peer != nil {
		n.via.peer.Close()
	}
}

// Advertised returns the client address that the node advertises.
func (n *Node) Advertised() string {
	if n.via.client == nil {
		return n.Client
	}
	return n.via.client.Addr()
}

func (n *Node) peerAddr() string {
	if n.via.peer == nil {
		return n.Peer
	}
	return n.via.peer.Addr()
}

// ClientLink returns the link that carries the node's client connections.
func (n *Node) ClientLink() *proxy.Link { return n.via.client.Link("") }

// CutPath blocks traffic from one node to the other until HealPaths, whichever of them dialed the
// connection. The blocked data is then delivered, unless its connection was closed.
func (c *Cluster) CutPath(from, to *Node) {
	c.cut[path{from.ID, to.ID}] = true
	c.applyPaths(from, to)
}

// Isolate partitions a node from all others, in both directions.
func (c *Cluster) Isolate(n *Node) {
	for _, other := range c.Nodes {
		if other.ID != n.ID {
			c.CutPath(n, other)
			c.CutPath(other, n)
		}
	}
}

// HealPaths undoes CutPath and Isolate.
func (c *Cluster) HealPaths() {
	clear(c.cut)
	for _, a := range c.Nodes {
		for _, b := range c.Nodes {
			if a.ID < b.ID {
				c.applyPaths(a, b)
			}
		}
	}
}

// applyPaths configures both links between two nodes. Each node dials one, and each link carries both
// directions.
func (c *Cluster) applyPaths(a, b *Node) {
	ab, ba := c.cut[path{a.ID, b.ID}], c.cut[path{b.ID, a.ID}]
	b.via.peer.Link(a.ID).Set(proxy.Faults{Up: proxy.Flow{Hold: ab}, Down: proxy.Flow{Hold: ba}})
	a.via.peer.Link(b.ID).Set(proxy.Faults{Up: proxy.Flow{Hold: ba}, Down: proxy.Flow{Hold: ab}})
}

// dialerID returns the ID of the dialing node from the handshake on a peer port. The layout is defined
// in cluster/internal/transport/handshake.go.
func dialerID(first *bufio.Reader) (string, error) {
	const clusterName = 7 + 1 + 16 + 8 + 8 // offset of its length byte
	text := func(at int) (string, error) {
		b, err := first.Peek(at + 1)
		if err != nil {
			return "", err
		}
		b, err = first.Peek(at + 1 + int(b[at]))
		if err != nil {
			return "", err
		}
		return string(b[at+1:]), nil
	}
	cluster, err := text(clusterName)
	if err != nil {
		return "", err
	}
	return text(clusterName + 1 + len(cluster))
}
