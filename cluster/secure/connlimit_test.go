package secure

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"testing"
)

type hostConn struct {
	net.Conn
	host byte
}

func (c *hostConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)} }

// PendingConns behaves like a slice in order of arrival, and keeps no entry of a connection that has left.
func TestPendingConns(t *testing.T) {
	var pending PendingConns
	var conns, model []net.Conn
	for i := range byte(12) {
		conns = append(conns, &hostConn{host: i % 3})
	}
	take := func(match func(net.Conn) bool) (c net.Conn) {
		if i := slices.IndexFunc(model, match); i >= 0 {
			c = model[i]
			model = slices.Delete(model, i, i+1)
		}
		return c
	}
	random := rand.New(rand.NewPCG(1, 1))
	for step := range 2000 {
		c := conns[random.IntN(len(conns))]
		alike := func(other net.Conn) bool { return other.(*hostConn).host == c.(*hostConn).host }
		switch random.IntN(5) {
		case 0:
			pending.Leave(c)
			take(func(other net.Conn) bool { return other == c })
		case 1:
			if pending.Oldest() != take(func(net.Conn) bool { return true }) {
				t.Fatalf("step %d: Oldest returned the wrong connection", step)
			}
		case 2:
			if pending.OldestLike(c) != take(alike) {
				t.Fatalf("step %d: OldestLike returned the wrong connection", step)
			}
		default:
			take(func(other net.Conn) bool { return other == c })
			model = append(model, c)
			others := len(slices.DeleteFunc(slices.Clone(model), alike))
			if all, sameHost := pending.Enter(c); all != len(model) || sameHost != all-others {
				t.Fatalf("step %d: Enter = %d, %d; want %d, %d", step, all, sameHost, len(model), len(model)-others)
			}
		}
	}
	for _, c := range model {
		pending.Leave(c)
	}
	if left := pending.all.Len() + len(pending.byHost) + len(pending.entries); left != 0 {
		t.Errorf("%d entries are left", left)
	}
}

// Neither limit charges a host for its neighbor's connections.
func TestLimitsCountFullAddresses(t *testing.T) {
	from := func(addr string) net.Conn {
		return fakeConn{addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))}
	}
	for _, c := range []struct {
		first, second string
		sameHost      bool
	}{
		{"10.0.0.1:1", "[::ffff:10.0.0.1]:2", true},
		{"[::ffff:10.0.0.1]:1", "[::ffff:10.0.0.2]:1", false},
		{"[2001:db8::1]:1", "[2001:db8::1]:2", true},
		{"[2001:db8::1]:1", "[2001:db8::2]:1", false},
		{"[fe80::1%eth0]:1", "[fe80::1%eth0]:2", true},
		{"[fe80::1%eth0]:1", "[fe80::1%eth1]:1", false},
	} {
		var open Hosts
		open.Add(from(c.first), 1)
		refused := open.Add(from(c.second), 1) > 1

		var pending PendingConns
		pending.Enter(from(c.first))
		evicts := pending.OldestLike(from(c.second)) != nil

		if refused != c.sameHost || evicts != c.sameHost {
			t.Errorf("%s after %s: refused %v and evicts %v, want both %v", c.second, c.first, refused, evicts, c.sameHost)
		}
	}
}
