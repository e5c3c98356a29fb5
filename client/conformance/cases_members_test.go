//go:build linux

package conformance

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
)

// members makes a leader list these nodes as the voters.
func members(nodes ...*script.Node) func(*script.Config) {
	return func(c *script.Config) {
		c.Members = nil
		for _, n := range nodes {
			c.Members = append(c.Members, n.Addr)
		}
	}
}

// waitingAtOnlyEndpoint opens the client with one endpoint, which leads, and returns it with a call that waits there.
func (c *trial) waitingAtOnlyEndpoint(open command, changes ...func(*script.Config)) (*script.Node, *call) {
	n := c.node(slices.Concat([]func(*script.Config){subscribable, term(1, 0xa)}, changes)...)
	c.open(open, n)
	a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	c.sent(n, a)
	settle()
	return n, a
}

func (c *trial) awaitHandshakes(n *script.Node, count int) {
	c.await("handshakes with a member", func() bool { return len(n.Sessions()) >= count })
}

// waitingAtMember returns a load balancer that has stopped accepting sessions, and the leader behind it. A call waits at
// the leader's own address, to which another member has redirected the client.
func (c *trial) waitingAtMember() (balancer, leader *script.Node, a *call) {
	leader = c.node(subscribable, term(1, 0xa), full)
	follower := c.node(subscribable, term(1, 0xb), follows(leader))
	leader.Set(members(leader, follower))
	balancer, a = c.waitingAtOnlyEndpoint(command{}, members(leader, follower))
	balancer.Restart(full)
	c.awaitHandshakes(follower, 2)
	leader.Set(accepting)
	c.sent(leader, a)
	return balancer, leader, a
}

func accepting(c *script.Config) { c.Full = false }

var memberCases = []testCase{
	{"members:only-endpoint-dies", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		old, a := c.waitingAtOnlyEndpoint(command{}, members(next))
		c.hold(old, "held", 9000, 7)
		old.Close()
		c.sent(next, a)
		c.next(next, "K")
	}},
	{"members:short-calls", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		old := c.connected(subscribable, term(1, 0xa), members(next))
		_, first := c.hold(old, "held", long, 7)
		settle()
		old.Close()
		c.await("the end of the session", first.Session.Ended)
		a := c.acquire(command{Key: "k", WaitMS: 400})
		c.await("an acquire at a member", func() bool {
			if a.done() {
				a = c.acquire(command{Key: "k", WaitMS: 400})
			}
			return len(next.Requests("A")) > 0
		})
	}},
	{"members:endpoint-is-cut-off", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		old, a := c.waitingAtOnlyEndpoint(command{}, members(next))
		old.Restart(leaderless)
		c.sent(next, a)
	}},
	{"members:list-is-replaced", func(c *trial) {
		removed, added := c.node(subscribable, leaderless), c.node(subscribable, term(2, 0xc))
		old, a := c.waitingAtOnlyEndpoint(command{}, members(removed))
		old.Announce(members(added))
		settle()
		old.Close()
		c.sent(added, a)
		c.require(len(removed.Sessions()) == 0, "the client dialed a node that is no longer a member")
	}},
	{"members:not-for-an-ordinary-leader-change", func(c *trial) {
		member := c.node(subscribable, leaderless)
		balancer, a := c.waitingAtOnlyEndpoint(command{}, members(member))
		balancer.Restart(term(2, 0xb))
		c.sent(balancer, a)
		time.Sleep(3 * time.Second) // past the first refill
		c.require(len(member.Sessions()) == 0, "the client dialed a member although its endpoint led to the leader")
	}},
	{"members:later-in-a-fleet", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		old, a := c.waitingAtOnlyEndpoint(command{}, members(next), spread(1000))
		closed := time.Now()
		old.Close()
		c.sent(next, a)
		waited := next.Sessions()[0].Accepted.Sub(closed)
		c.require(waited > 2500*time.Millisecond, "the client dialed a member after only %v", waited)
	}},
	{"members:no-standby-session", func(c *trial) {
		follower := c.node(subscribable, term(1, 0xb), leaderless)
		old, _ := c.waitingAtOnlyEndpoint(command{}, members(follower))
		old.Close()
		c.awaitHandshakes(follower, 1)
		c.soon("the end of the session with a member that does not lead", follower.Sessions()[0].Ended)
	}},
	{"members:backoff", func(c *trial) {
		member := c.node(full)
		old, _ := c.waitingAtOnlyEndpoint(command{}, members(member))
		old.Close()
		c.awaitHandshakes(member, 4)
		took := member.Sessions()[3].Accepted.Sub(member.Sessions()[0].Accepted)
		c.require(took > 500*time.Millisecond, "the client dialed a member four times in %v", took)
	}},
	{"members:back-to-the-endpoint", func(c *trial) {
		balancer, leader, _ := c.waitingAtMember()
		before := len(balancer.Requests("P"))
		balancer.Set(accepting)
		c.await("a refill", func() bool { return len(balancer.Requests("P")) > before })
		settle()
		c.sent(balancer, c.acquire(command{Key: "later", WaitMS: long}))
		c.require(!leader.Requests("A")[0].Session.Ended(), "the client closed a session on which a call still waited")
	}},
	{"members:endpoint-is-moved", func(c *trial) {
		balancer, leader, a := c.waitingAtMember()
		balancer.Reroute(accepting, otherID, term(1, 0xc), members())
		c.sent(balancer, a)
		c.soon("the end of the session with the previous cluster", leader.Requests("A")[0].Session.Ended)
	}},
	{"members:endpoint-is-moved-during-an-election", func(c *trial) {
		balancer, leader, a := c.waitingAtMember()
		balancer.Reroute(accepting, otherID, term(1, 0xc), leaderless, func(c *script.Config) { c.Standby = false })
		c.await("the end of the session with the previous cluster", leader.Requests("A")[0].Session.Ended)
		time.Sleep(1500 * time.Millisecond) // past the time at which members are dialed
		c.require(len(leader.Requests("A")) == 1, "the client returned to the previous cluster")
		balancer.Restart(func(c *script.Config) { c.Follower = false })
		c.sent(balancer, a)
	}},
	{"members:endpoint-is-misrouted-briefly", func(c *trial) {
		balancer, leader, a := c.waitingAtMember()
		balancer.Reroute(accepting, otherID, term(1, 0xc), leaderless)
		c.await("the end of the session with the previous cluster", leader.Requests("A")[0].Session.Ended)
		balancer.Close()
		c.sent(leader, a)
	}},
	{"members:endpoint-has-another-name", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		balancer, a := c.waitingAtOnlyEndpoint(command{Cluster: "main"}, members(next))
		balancer.Restart(full)
		waiting := c.sent(next, a)

		balancer.Reroute(accepting, otherID, func(c *script.Config) { c.Name = "other" })
		c.await("a refill", func() bool { return len(balancer.Requests("H")) > 1 })
		settle()
		c.require(!waiting.Session.Ended(), "the client left the cluster that it was told to use")
	}},
	{"members:frequent-refills", func(c *trial) {
		balancer, _, _ := c.waitingAtMember()
		settle()
		before := len(balancer.Sessions())
		c.awaitHandshakes(balancer, before+5) // if the pauses doubled, they would add up to 31 s or more
	}},
	{"members:one-endpoint-is-reused", func(c *trial) {
		next := c.node(subscribable, term(2, 0xb))
		old, cutOff := c.node(subscribable, term(1, 0xa), members(next)), c.node(subscribable, term(1, 0xc), leaderless)
		c.open(command{}, old, cutOff)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(old, a)
		settle()
		old.Restart(full)
		waiting := c.sent(next, a)

		before := len(old.Requests("H"))
		old.Reroute(accepting, otherID, term(1, 0xd))
		c.await("a refill", func() bool { return len(old.Requests("H")) > before })
		settle()
		c.require(!waiting.Session.Ended(), "the client left its cluster although an endpoint still belongs to it")
	}},
	{"members:other-cluster", func(c *trial) {
		stranger := c.node(subscribable, term(2, 0xb), otherID)
		n, a := c.waitingAtOnlyEndpoint(command{Secret: secret}, members(stranger))
		n.Restart(full)
		c.await("handshakes with a member", func() bool { return len(stranger.Sessions()) >= 8 || len(stranger.Requests("U")) > 0 })
		c.none(stranger, lockRequests+"U", "a request or the secret went to another cluster")

		n.Set(accepting)
		c.sent(n, a) // the call has not failed
	}},
	{"members:tls-host", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.1")
		impostor := c.nodeOn("127.0.0.2", certificate)
		n, _ := c.waitingAtOnlyEndpoint(command{CA: ca, Secret: secret}, certificate, members(impostor))
		n.Close()
		c.awaitHandshakes(impostor, 2)
		c.none(impostor, "HU", "a frame went to a node with another host's certificate")
	}},
	{"members:dead-address-hides-no-refusal", func(c *trial) {
		dead := c.node(silent)
		n, a := c.waitingAtOnlyEndpoint(command{Secret: secret}, members(dead))
		n.Restart(func(c *script.Config) { c.BadSecret = true })
		a.fails(adapter.Refused, adapter.Indeterminate) // the latter, because its first attempt had no reply
	}},
}
