//go:build linux

package conformance

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var identityCases = []testCase{
	{"redirect-identity:other-id", func(c *trial) {
		target := c.node(otherID)
		c.rejects(target, command{}, c.node(follows(target)))
	}},
	{"redirect-identity:other-name", func(c *trial) {
		target := c.node(otherCluster)
		c.rejects(target, command{}, c.node(follows(target), func(c *script.Config) { c.ID = 0 }))
	}},
	{"redirect-identity:former-leader-in-another-cluster", func(c *trial) {
		target := c.node()
		c.open(command{}, c.node(follows(target)))
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(target, a)
		before := len(target.Requests(lockRequests))
		sessions := len(target.Sessions())
		target.Restart(otherID)
		c.await("a new connection", func() bool { return len(target.Sessions()) > sessions })
		time.Sleep(1500 * time.Millisecond)
		later := target.Requests(lockRequests)[before:]
		c.require(len(later) == 0, "a request went to a node that must be rejected: %v", later)
	}},
	{"cluster-name:other", func(c *trial) {
		n := c.node(otherCluster)
		c.rejects(n, command{Cluster: "main"}, n)
	}},
	{"cluster-name:expected", func(c *trial) {
		n := c.node()
		c.open(command{Cluster: "main", Secret: secret}, n)
		c.hold(n, "k", long, 7)
	}},
	{"cluster-name:stale-address", func(c *trial) {
		n := c.node()
		c.open(command{Cluster: "main"}, n)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)

		var own script.Config
		n.Restart(func(config *script.Config) {
			own = *config
			otherCluster(config)
		})
		enough := len(n.Sessions()) + 8
		c.await("more attempts", func() bool { return a.done() || len(n.Sessions()) >= enough })
		c.require(!a.done(), "the acquire ended before its wait")

		n.Restart(func(config *script.Config) { *config = own })
		c.sent(n, a).Grant(7)
		a.granted(7)
	}},
	{"withhold-secret:redirect", func(c *trial) {
		target := c.node(otherCluster)
		c.rejects(target, command{Secret: secret}, c.node(follows(target)))
		c.none(target, "U", "the secret went to another cluster")
	}},
	{"withhold-secret:expected-name", func(c *trial) {
		n := c.node(otherCluster)
		c.rejects(n, command{Cluster: "main", Secret: secret}, n)
		c.none(n, "U", "the secret went to another cluster")
	}},
	{"withhold-secret:without-tls", func(c *trial) {
		n := c.node(silent) // like a node that expects TLS, it does not answer the hello
		c.rejects(n, command{Secret: secret}, n)
		c.none(n, "U", "the secret was sent in clear text before the hello was answered")
		c.next(n, "H")
	}},
	{"secret-in-endpoint:query", invalidEndpoint("a:1?secret=SECRET", "a:1?...")},
	{"secret-in-endpoint:any-parameter", invalidEndpoint("tcp://a:1/?x=SECRET,SECRET SECRET", "tcp://a:1/?...")},
	{"secret-in-endpoint:fragment", invalidEndpoint("a:1#SECRET", "a:1#...")},
	{"secret-in-endpoint:option", invalidEndpoint("a:1,Password=SECRET", "Password=...")},
	{"secret-in-endpoint:any-option", invalidEndpoint("a:1;api.key=SECRET", "a:1;api.key=...")},
	{"secret-in-endpoint:query-without-its-start", invalidEndpoint("a:1&auth=SECRET", "a:1&auth=...")},
	{"secret-in-endpoint:encoded-option", invalidEndpoint("a:1/password%3DSECRET", "a:1/password%3D...")},
	{"secret-in-endpoint:damaged-secret", invalidEndpoint("a:1/my_"+pastedSecret[:40], "a:1/my_hf_...")},
	{"secret-in-endpoint:password-and-query", invalidEndpoint("u:SECRET@a:1?x=SECRET", "...@a:1?...")},
	{"secret-in-endpoint:at-sign-in-the-query", invalidEndpoint("a:1?x=SECRET@SECRET", "...")},
	{"secret-in-endpoint:question-mark-in-the-password", invalidEndpoint("u:SECRET?SECRET@a:1", "...")},
	{"secret-in-endpoint:password", invalidEndpoint("u:"+pastedSecret+"@a:1", "...@a:1")},
	{"secret-in-endpoint:path", invalidEndpoint("a:1/"+pastedSecret, "a:1/hf_...")},
	{"secret-in-endpoint:port", invalidEndpoint("a:"+pastedSecret, "a:hf_...")},
	{"secret-in-endpoint:host", invalidEndpoint(pastedSecret, "hf_...")},
	{"secret-in-endpoint:ordinary-mistake", invalidEndpoint("a:1/chroot", "a:1/chroot")},
	{"mixed-endpoints:two-clusters", func(c *trial) {
		first, second := c.node(), c.node(otherID)
		if c.tryOpen(command{}, first, second) != "" {
			return
		}
		a := c.acquire(command{Key: "k"})
		used := func() bool { return len(first.Requests("A"))+len(second.Requests("A")) > 0 }
		c.await("the result", func() bool { return a.done() || used() })
		c.require(!used(), "the client used one of two clusters")
		a.fails(adapter.Unavailable, adapter.Timeout, adapter.Refused)
	}},
	{"new-cluster:locks-are-lost", func(c *trial) {
		n := c.connected()
		old, _ := c.hold(n, "old", long, 7)
		a := c.acquire(command{Key: "new", WaitMS: long, Retry: true})
		c.sent(n, a)
		n.Restart(otherCluster)
		c.sent(n, a).Grant(8)
		a.granted(8)
		c.require(!old.held(), "a lock of the previous cluster counts as held")
		old.awaitLoss()
		old.release(0).reply()
		settle()
		c.none(n, "KR", "a token went to another cluster")
	}},
	{"new-cluster:recovered", func(c *trial) {
		n := c.connected()
		old, _ := c.hold(n, "old", long, 7)
		a := c.acquire(command{Key: "new", WaitMS: long, Retry: true})
		c.sent(n, a)
		n.Restart(otherID)
		c.sent(n, a).Grant(8)
		a.granted(8)
		c.require(old.held(), "a lock was given up although the cluster may have been recovered with it")
		old.release(0).succeeds()
	}},
	{"new-cluster:release-in-flight", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(0)
		c.next(n, "R")
		n.Restart(func(c *script.Config) { otherCluster(c); c.Manual = "" })
		release.reply()
		settle()
		for _, r := range n.Requests("KR") {
			c.require(r.Session.ClusterID() != 0xbb, "a token went to another cluster: %v", r)
		}
	}},
	{"zero-id:connects-again", func(c *trial) {
		n := c.node(manual("P"), func(c *script.Config) { c.ID = 0 })
		open := c.send("open", command{Endpoints: []string{n.Addr}})
		var a *call
		c.await("a ping", func() bool {
			if a == nil && open.done() { // a client that connects on first use
				open.succeeds()
				a = c.acquire(command{Key: "k", WaitMS: long})
			}
			return len(n.Requests("P")) > 0
		})
		n.Set(func(c *script.Config) { c.ID, c.Manual = 1, "" })
		for _, ping := range n.Requests("P") {
			ping.Reply(wire.Reply{Op: wire.OpLeader, Epoch: 1, Node: firstProcess})
		}
		if a == nil {
			open.succeeds()
			a = c.acquire(command{Key: "k", WaitMS: long})
		}
		c.require(c.sent(n, a).Session.ClusterID() != 0, "the acquire was sent without knowing the cluster's ID")
	}},
}

// pastedSecret has the form of the secrets that "holdfast secret" makes.
var pastedSecret = "hf_SECRET" + strings.Repeat("a", 37)

// invalidEndpoint requires that the endpoint is refused with an error that has the text shown, but not "SECRET".
func invalidEndpoint(endpoint, shown string) func(*trial) {
	return func(c *trial) {
		message := c.send("open", command{Endpoints: []string{endpoint}}).reply().Message
		c.require(!strings.Contains(message, "SECRET"), "the error has a secret: %s", message)
		c.require(strings.Contains(message, shown), "the error does not quote %s: %s", shown, message)
	}
}
