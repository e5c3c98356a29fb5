//go:build linux

package conformance

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/nameserver"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// dnsRule is the rule whose cases get a DNS server of their own.
const dnsRule = "last-known-addresses"

var dnsCases = []testCase{
	{"last-known-addresses:silent-server", func(c *trial) {
		n, a := c.disconnectedWhileDNSFails(nameserver.Silent)
		asked := time.Now()
		c.sent(n, a)
		// A resolver gives up after two attempts of 5 s.
		c.require(time.Since(asked) < 8*time.Second, "the client waited for the lookup to fail")
	}},
	{"last-known-addresses:server-failure", func(c *trial) {
		c.sent(c.disconnectedWhileDNSFails(nameserver.ServFail))
	}},
	{"last-known-addresses:former-address-is-reused", func(c *trial) {
		n, a := c.waitingAtFormerAddress()
		n.Restart(otherID)
		c.distrusts(n)
		// Neither of these says that the name exists again.
		c.dns.SetMode(nameserver.ServFail)
		c.distrusts(n)
		c.dns.SetMode(nameserver.Silent)
		c.distrusts(n)

		n.Restart(func(c *script.Config) { c.ID = mainID })
		c.sent(n, a) // the call has not failed
	}},
	{"last-known-addresses:former-address-is-a-balancer", func(c *trial) {
		balancer, a := c.disconnectedWhileDNSFails(nameserver.NXDomain)
		waiting := c.sent(balancer, a)
		balancer.Announce(leaderless)
		waiting.Move("")
		balancer.Reroute(leader, term(2, 0xb))
		c.sent(balancer, a)
	}},
	{"last-known-addresses:recovered-cluster", func(c *trial) {
		n, a := c.disconnectedWhileDNSFails(nameserver.NXDomain)
		settle()
		c.interrupt(n, otherID)
		time.Sleep(pastMemberDelay)
		c.dns.SetMode(nameserver.Healthy)
		c.sent(n, a)
	}},
	{"last-known-addresses:reused-during-a-slow-lookup", func(c *trial) {
		old, a := c.waitingByName()
		next := c.moveName(old, term(2, 0xb))
		c.replaceCluster(old, nameserver.Slow)
		c.await("an acquire", func() bool { return len(old.Requests("A"))+len(next.Requests("A")) > 1 })
		c.require(len(old.Requests("A")) == 1, "a request went to another cluster at the old address")
		c.sent(next, a)
	}},
	{"last-known-addresses:recovered-during-a-slow-lookup", func(c *trial) { followsRecovery(c, nameserver.Slow) }},
	{"last-known-addresses:recovered-during-a-silent-lookup", func(c *trial) { followsRecovery(c, nameserver.Silent) }},
	{"last-known-addresses:recovered-during-a-short-wait", func(c *trial) {
		n, first := c.waitingByName()
		n.Requests("A")[0].Answer(wire.OpBusy)
		first.fails(adapter.Busy)
		c.replaceCluster(n, nameserver.Slow)
		c.await("an acquire", func() bool {
			time.Sleep(time.Second) // the previous search and its lookup end
			a := c.acquire(command{Key: "k", WaitMS: 600})
			sent := func() bool { return len(n.Requests("A")) > 1 }
			c.await("the call's end", func() bool { return a.done() || sent() })
			return sent()
		})
	}},
	{"last-known-addresses:name-returns-at-another-cluster", func(c *trial) {
		old, a := c.waitingAtFormerAddress()
		next := c.moveName(old, otherID, term(1, 0xb))
		c.sent(next, a)
		c.disconnected(old)
	}},
	{"last-known-addresses:name-returns-after-a-redirect", func(c *trial) {
		old, a := c.waitingAtFormerAddress()
		unlisted := c.node(subscribable, term(2, 0xb))
		old.Restart(follows(unlisted))
		c.sent(unlisted, a)
		next := c.moveName(old, otherID, term(1, 0xc))
		c.sent(next, a)
		c.disconnected(unlisted)
	}},
	{"last-known-addresses:name-moves-while-at-a-member", func(c *trial) {
		member := c.node(subscribable, term(2, 0xb))
		balancer := c.node(subscribable, term(1, 0xa), members(member))
		c.dns.SetRecord(serviceName, "127.0.0.1")
		c.open(command{Endpoints: []string{withHost(serviceName, balancer.Addr)}})
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(balancer, a)
		settle()
		balancer.Close()
		c.sent(member, a)

		next := c.moveName(balancer, otherID, term(1, 0xc))
		c.sent(next, a) // before a cached answer expires
		c.disconnected(member)
	}},
	{"last-known-addresses:fresh-answer-wins", func(c *trial) {
		old, a := c.waitingAtFormerAddress()
		next := c.moveName(old, term(2, 0xb))
		old.Restart(full)
		c.sent(next, a)
		settle()

		before := len(old.Sessions())
		c.dns.SetMode(nameserver.NXDomain)
		next.Restart(full)
		time.Sleep(pastMemberDelay)
		c.require(len(old.Sessions()) == before, "the client dialed an address that a later answer had replaced")
	}},
}

// pastMemberDelay is long enough for a search to dial the member addresses.
const pastMemberDelay = 2 * time.Second

// waitingByName returns a leader that the client knows only by name, and a call that waits there.
func (c *trial) waitingByName() (*script.Node, *call) {
	n := c.node(subscribable, term(1, 0xa))
	c.dns.SetRecord(serviceName, "127.0.0.1")
	c.open(command{Endpoints: []string{withHost(serviceName, n.Addr)}, Secret: secret})
	a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	c.sent(n, a)
	return n, a
}

// replaceCluster restarts a node with another cluster ID, while DNS has the given mode.
func (c *trial) replaceCluster(n *script.Node, mode nameserver.Mode) {
	time.Sleep(1500 * time.Millisecond) // a client may rely on an answer for a second
	c.logf("DNS: %s", mode)
	c.dns.SetMode(mode)
	c.interrupt(n, otherID)
}

// followsRecovery requires that a new cluster ID at the name's own address is accepted, before a silent lookup has failed.
func followsRecovery(c *trial, mode nameserver.Mode) {
	n, a := c.waitingByName()
	c.replaceCluster(n, mode)
	recovered := time.Now()
	took := c.sent(n, a).At.Sub(recovered)
	c.t.Logf("the recovered cluster was accepted after %v", took)
	c.require(took < 8*time.Second, "the client waited for the lookup to fail")
}

// disconnectedWhileDNSFails is like waitingByName, but the session has been reset, and the client has asked the failing DNS
// server since.
func (c *trial) disconnectedWhileDNSFails(mode nameserver.Mode) (*script.Node, *call) {
	n, a := c.waitingByName()
	cacheExpiry := time.Now().Add(cacheLifetime)
	settle()

	c.logf("DNS: %s", mode)
	c.dns.SetMode(mode)
	c.interrupt(n, unchanged)
	// A lookup in another letter case may only have bypassed a cache that still has the answer.
	asked := func() bool { return slices.Contains(c.dns.Lookups(), serviceName) }
	c.await("a lookup or an acquire", func() bool { return asked() || len(n.Requests("A")) > 1 })
	if !asked() {
		c.logf("the client has used a cached answer")
		sleepUntil(cacheExpiry.Add(time.Second))
		c.interrupt(n, unchanged)
		c.await("a lookup", func() bool { return len(c.dns.Lookups()) > 0 })
	}
	return n, a
}

func (c *trial) waitingAtFormerAddress() (*script.Node, *call) {
	n, a := c.disconnectedWhileDNSFails(nameserver.NXDomain)
	c.sent(n, a)
	settle()
	return n, a
}

// interrupt restarts a node, and makes poll skip the acquires of the sessions that this has ended.
func (c *trial) interrupt(n *script.Node, change func(*script.Config)) {
	n.Restart(change)
	for _, r := range n.Requests("A") {
		if r.Session.ResetByNode() {
			c.taken[r] = true
		}
	}
}

func unchanged(*script.Config) {}

// moveName starts a leader with the port of old at another IP address, and lets DNS answer with that address.
func (c *trial) moveName(old *script.Node, changes ...func(*script.Config)) *script.Node {
	const ip = "127.0.0.2"
	next := c.nodeAt(withHost(ip, old.Addr), append(changes, subscribable)...)
	c.logf("DNS: %s", ip)
	c.dns.SetRecord(serviceName, ip)
	c.dns.SetMode(nameserver.Healthy)
	return next
}

// distrusts requires that the client keeps dialing a node of another cluster, and sends it neither a request nor the secret.
func (c *trial) distrusts(n *script.Node) {
	before := len(n.Sessions())
	c.await("handshakes at the former address", func() bool {
		for _, r := range n.Requests(lockRequests + "U") {
			c.require(r.Session.ClusterID() == mainID, "a request or the secret went to another cluster: %v", r)
		}
		return len(n.Sessions()) >= before+5
	})
}
