package cluster

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/quorum"
)

// dialedConns holds the connections that the nodes of a cluster have dialed and not closed.
type dialedConns struct {
	mu   sync.Mutex
	open map[*dialedConn]bool
}

type dialedConn struct {
	net.Conn
	all  *dialedConns
	from *testNode
	at   time.Time
}

func (c *dialedConn) Close() error {
	c.all.mu.Lock()
	delete(c.all.open, c)
	c.all.mu.Unlock()
	return c.Conn.Close()
}

// trackDials must be called before the nodes start.
func (c *testCluster) trackDials() *dialedConns {
	all := &dialedConns{open: map[*dialedConn]bool{}}
	for _, tn := range c.nodes {
		tn.dialed = func(conn net.Conn) net.Conn {
			tracked := &dialedConn{Conn: conn, all: all, from: tn, at: time.Now()}
			all.mu.Lock()
			defer all.mu.Unlock()
			all.open[tracked] = true
			return tracked
		}
	}
	return all
}

// between returns the lasting connections that a node has dialed to an address. It leaves out a probe that is in flight.
func (d *dialedConns) between(from *testNode, addr string) (conns []*dialedConn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.open {
		if c.from == from && c.RemoteAddr().String() == addr && time.Since(c.at) > quorum.Interval/2 {
			conns = append(conns, c)
		}
	}
	return conns
}

func (d *dialedConns) isOpen(c *dialedConn) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.open[c]
}

// Each round leaves a former leader with pooled connections to a server that never returns.
func TestReplacedMembersLeaveNoConnections(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		conns := c.trackDials()
		c.start()
		former, successor, victim := c.nodes[0], c.nodes[1], c.nodes[2]

		for round := range 3 {
			c.handOver(former)
			c.grant(string(rune('a' + round)))
			c.handOver(successor)
			victim.kill()
			victim.wipe()
			victim.start()
			c.voters(c.nodes...)
		}

		time.Sleep(2 * quorum.Interval)
		if open := len(conns.between(former, victim.cfg.PeerAddr)); open != 1 {
			t.Errorf("the former leader has %d connections to the replaced node, want only that of its pings", open)
		}
	})
}

func TestRemovedMemberLeavesNoConnections(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 4)
		conns := c.trackDials()
		c.start()
		c.voters(c.nodes...)
		removed, former, lead := c.nodes[0], c.nodes[1], c.nodes[2]
		for _, tn := range []*testNode{removed, former, lead} {
			c.handOver(tn)
			c.grant(tn.cfg.NodeID)
		}
		time.Sleep(2 * quorum.Interval)

		var healthy []*dialedConn
		for _, from := range c.nodes[1:] {
			for _, to := range c.nodes[1:] {
				healthy = append(healthy, conns.between(from, to.cfg.PeerAddr)...)
			}
		}
		term := lead.n.replica.Term()
		c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, removed.cfg.NodeID) })
		eventually(t, "the node to learn of its removal", removed.n.joiner.removed.Load)
		time.Sleep(2 * quorum.Interval)

		// The removed node still runs, so only its peers can close their connections.
		for _, tn := range c.nodes[1:] {
			to, from := len(conns.between(tn, removed.cfg.PeerAddr)), len(conns.between(removed, tn.cfg.PeerAddr))
			if to+from > 0 {
				t.Errorf("%s has %d connections to the removed node, and %d from it", tn.cfg.NodeID, to, from)
			}
		}
		for _, conn := range healthy {
			if !conns.isOpen(conn) {
				t.Errorf("%s closed a connection to the member at %s", conn.from.cfg.NodeID, conn.RemoteAddr())
			}
		}
		if len(healthy) <= 6 || lead.n.replica.Term() != term {
			t.Errorf("%d connections among the members, and term %d after %d", len(healthy), lead.n.replica.Term(), term)
		}
	})
}
