//go:build linux

package conformance

import (
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
)

var fleetCases = []testCase{
	{"idle-waiter:quiet", func(c *trial) {
		f := c.waitingAtPair()
		time.Sleep(time.Second)
		before := len(f.old.Requests("P"))
		time.Sleep(2 * time.Second)
		c.require(len(f.old.Requests("P")) <= before+1, "an idle waiter keeps pinging the leader")
		c.require(len(f.next.Requests("P")) <= 2, "an idle waiter keeps probing the follower")
		c.await("a ping after all", func() bool { return len(f.old.Requests("P")) > before })
	}},
	{"idle-waiter:standby-session-lost", func(c *trial) {
		f := c.waitingAtPair()
		before := len(f.old.Requests("P"))
		f.next.Restart(full)
		c.soon("two pings", func() bool { return len(f.old.Requests("P")) >= before+2 })
	}},
	{"idle-waiter:new-request", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Set(silent)
		before := len(f.next.Requests("P"))
		c.acquire(command{Key: "other", WaitMS: long})
		c.soon("a probe at the follower", func() bool { return len(f.next.Requests("P")) > before })
	}},
	{"patient-renewal:waits-for-a-silent-leader", func(c *trial) {
		f := c.waitingAtPair(spread(2000))
		c.hold(f.old, "held", 9000, 7)
		c.next(f.old, "K")
		f.old.Set(silent)
		before, keep := len(f.next.Requests("P")), c.next(f.old, "K")
		c.await("a probe", func() bool { return len(f.next.Requests("P")) > before })
		waited := f.next.Requests("P")[before].At.Sub(keep.At)
		c.require(waited > 1200*time.Millisecond, "the renewal caused a probe after %v", waited)
		f.next.Announce(term(2, 0xb), leader)
		c.next(f.next, "K")
	}},
	{"patient-renewal:ends-the-listening", func(c *trial) {
		f := c.waitingAtPair(spread(2000))
		c.hold(f.old, "held", 4000, 7)
		c.next(f.old, "K")
		settle()
		f.next.Set(term(2, 0xb))
		f.next.Set(leader)
		f.old.Restart(full)
		c.next(f.next, "K")
	}},
	{"spare:slow-renewal-needs-no-handshake", func(c *trial) {
		f := c.waitingAtPair(spread(2000))
		f.old.Set(func(c *script.Config) { c.Manual += "K" })
		c.hold(f.old, "held", 6000, 7)
		c.next(f.old, "K")
		c.next(f.old, "K")
		c.require(f.count() == f.connections, "a slow renewal caused %d new connections", f.count()-f.connections)
	}},
	{"spare:dead-session-is-replaced-within-the-lease", func(c *trial) {
		f := c.waitingAtPair(spread(2000))
		c.hold(f.old, "held", 6000, 7)
		f.old.Set(silent)
		f.old.Reroute(func(c *script.Config) { c.Silent = false })
		c.await("a keep on a new session", func() bool {
			return slices.ContainsFunc(f.old.Requests("K"), func(r *script.Request) bool { return r.Session != f.first.Session })
		})
	}},
	{"search:try-lock-after-a-reset", func(c *trial) {
		f := c.idleInAFleet()
		f.standby.Reset()
		f.first.Session.Reset()
		settle()
		c.triesSoonAt(f.old)
	}},
	{"search:try-lock-after-dropped-connections", func(c *trial) {
		f := c.idleInAFleet()
		for _, n := range []*script.Node{f.old, f.next} {
			n.Set(silent)
			n.Reroute(func(c *script.Config) { c.Silent = false })
		}
		time.Sleep(1200 * time.Millisecond) // an idle session is pinged before it gets an acquire
		c.triesSoonAt(f.old)
	}},
	{"balancer:without-a-backend-in-a-fleet", func(c *trial) {
		balancer := c.node(subscribable, term(1, 0xa), spread(2000))
		c.open(command{}, balancer)
		c.hold(balancer, "held", long, 7)
		before := len(balancer.Sessions())
		balancer.Restart(full)
		settle()
		c.acquire(command{Key: "other", WaitMS: long, Retry: true})
		c.soon("four attempts", func() bool { return len(balancer.Sessions()) >= before+4 })
	}},
	{"listen:fits-the-wait", func(c *trial) {
		f := c.idleInAFleet()
		a := c.acquire(command{Key: "other", WaitMS: 5000, Retry: true})
		first := c.sent(f.old, a)
		time.Sleep(1200 * time.Millisecond)
		first.Session.Reset()
		c.sent(f.old, a)
	}},
	{"refill:restarted-follower", func(c *trial) {
		f := c.waitingAtPair()
		before, restarted := len(f.next.Requests("P")), time.Now()
		f.next.Restart(term(1, 0xc))
		c.await("a standby session", func() bool {
			c.require(time.Since(restarted) < 8*time.Second, "the standby session was not replaced")
			return len(f.next.Requests("P")) > before
		})
		f.old.Set(silent)
		f.next.Announce(term(2, 0xc), leader)
		f.movesTo(f.next)
	}},
	{"refill:slower-in-a-fleet", func(c *trial) {
		f := c.waitingAtPair(spread(1000))
		f.next.Restart(term(1, 0xc))
		time.Sleep(3 * time.Second)
		c.require(f.count() == f.connections, "the client returned to a restarted node too soon for its fleet")
	}},
	{"search:follower-is-cut-off", func(c *trial) {
		f := c.waitingAtPair(spread(1000))
		c.hold(f.old, "held", 6000, 7)
		f.next.Set(leaderless)
		f.old.Restart(term(2, 0xc))
		c.next(f.old, "K")
	}},
	{"balancer:named-address-hangs", func(c *trial) {
		balancer := c.node(subscribable, term(1, 0xa), spread(2000))
		hanging := c.node(full, delayed(250*time.Millisecond))
		c.open(command{}, balancer)
		c.hold(balancer, "held", 6000, 7)
		balancer.Announce(follows(hanging))
		c.await("a second attempt at the named address", func() bool { return len(hanging.Sessions()) > 1 })
		balancer.Reroute(term(2, 0xb), leader)
		c.next(balancer, "K")
	}},
	{"mixed-endpoints:in-a-fleet", func(c *trial) {
		f := c.waitingAtPair(spread(300))
		f.old.Restart(otherID)
		f.next.Restart(func(c *script.Config) { leader(c); term(2, 0xb)(c); c.ID = 0xcc })
		c.await("a connection", func() bool { return f.count() > f.connections })
		time.Sleep(2500 * time.Millisecond)
		c.require(len(f.old.Requests("A"))+len(f.next.Requests("A")) == 1, "a cluster was accepted without asking the other endpoint")
	}},
	{"paused-client:handshake-goes-on", func(c *trial) {
		ca, certificate := c.certificateFor("127.0.0.1")
		n := c.node(certificate)
		c.open(command{CA: ca, ConnectMS: 3000}, n)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(n, a)
		before := len(n.Sessions())
		n.Restart(delayed(time.Second))
		c.await("a connection", func() bool { return len(n.Sessions()) > before })
		settle()
		s := n.Sessions()[before]
		c.whilePaused(s.Accepted.Add(3*time.Second), func() {})
		c.require(c.sent(n, a).Session == s, "the client gave up a handshake that was answered in time")
	}},
	{"standby:silent-leader", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Set(silent)
		f.next.Announce(term(2, 0xb), leader)
		c.require(f.movesTo(f.next).Owner != f.first.Owner, "the acquire was sent again")
	}},
	{"standby:there-and-back", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Set(follows(f.next))
		f.next.Announce(term(2, 0xb), leader)
		settle()
		c.none(f.next, "A", "the acquire was given up although its node still answers")
		f.first.Move(f.next.Addr)
		second := f.movesTo(f.next)
		// If a follower kept naming a node that does not lead, the client would have to dial (rule balancer).
		f.old.Set(leaderless)
		f.next.Set(leaderless)
		second.Move("")
		settle()
		f.old.Announce(term(3, 0xa), leader)
		third := f.movesTo(f.old)
		c.require(third.Owner == f.first.Owner, "the owner changed: %v", third)
		third.Grant(7)
		f.call.granted(7)
	}},
	{"standby:leader-redirects-once", func(c *trial) {
		f := c.waitingAtPair()
		f.first.Move(f.old.Addr)
		f.movesTo(f.old)
	}},
	{"standby:deposed-leader", func(c *trial) {
		f := c.waitingAtPair(func(c *script.Config) { c.Epoch = 5 })
		f.next.Announce(term(4, 0xb), leader)
		settle()
		c.hold(f.old, "other", long, 7)
		c.none(f.next, lockRequests, "a request went to a deposed leader")
	}},
	{"standby:other-cluster", func(c *trial) {
		f := c.waitingAtPair()
		before := len(f.next.Requests("P"))
		f.next.Restart(otherID)
		c.await("a new session", func() bool { return len(f.next.Requests("P")) > before })
		f.next.Announce(term(9, 0xc), leader)
		settle()
		c.hold(f.old, "other", long, 7)
		c.none(f.next, lockRequests, "a request went to another cluster")
	}},
	{"spare:missed-announcement", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Restart(full)
		settle()
		f.next.Set(term(2, 0xb))
		f.next.Set(leader)
		c.require(f.standby == c.sent(f.next, f.call).Session, "the standby session was not used")
	}},
	{"listen:leader-without-a-session", func(c *trial) {
		f, third := c.waitingAtPair(spread(2000)), c.node(subscribable, term(2, 0xc))
		time.Sleep(time.Second)
		f.old.Set(silent)
		f.next.Announce(term(2, 0xb), follows(third))
		c.soon("the acquire at the new leader", func() bool { return len(third.Requests("A")) > 0 })
	}},
	{"balancer:one-endpoint", func(c *trial) { reachesLeaderBehind(c) }},
	{"balancer:two-endpoints", func(c *trial) { reachesLeaderBehind(c, c.node(full)) }},
	{"listen:idle-waiter", func(c *trial) {
		f := c.waitingAtPair(spread(1500))
		time.Sleep(time.Second)
		before := len(f.next.Requests("P"))
		f.old.Restart(full)
		time.Sleep(1500 * time.Millisecond)
		c.require(len(f.next.Requests("P")) == before, "an idle waiter did not wait for the announcement")
		f.next.Announce(term(2, 0xb), leader)
		f.movesTo(f.next)
	}},
	{"listen:new-call-asks-at-once", func(c *trial) {
		f := c.waitingAtPair(spread(2000))
		time.Sleep(time.Second)
		before := len(f.next.Requests("P"))
		began := time.Now()
		f.old.Restart(full)
		c.acquire(command{Key: "other", WaitMS: long, Retry: true})
		c.soon("a probe", func() bool { return len(f.next.Requests("P")) > before })
		time.Sleep(1500 * time.Millisecond)
		probes := len(f.next.Requests("P")) - before
		c.require(probes <= 2+int(time.Since(began)/(200*time.Millisecond)), "%d probes in %v", probes, time.Since(began))
	}},
	{"earlier-attempts:end-with-their-leader", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Set(silent)
		f.next.Announce(term(2, 0xb), leader)
		c.next(f.next, "Q")
		time.Sleep(2500 * time.Millisecond)
		c.require(len(f.next.Requests("Q")) <= 2, "the queries go on after a later leader has shown no grant")
	}},
	{"earlier-attempts:after-two-failures", func(c *trial) {
		f := c.waitingAtPair()
		f.old.Set(silent)
		f.next.Announce(term(2, 0xb), leader)
		second := f.movesTo(f.next)
		settle()
		second.Session.Reset()
		c.sent(f.next, f.call)
		settle()
		f.next.Set(heldBy(second.Owner, 7))
		c.released(f.next, "k", 7)
	}},
}

func subscribable(c *script.Config) { c.Standby = true }
func full(c *script.Config)         { c.Full = true }

func spread(ms uint32) func(*script.Config) {
	return func(c *script.Config) { c.SpreadMS = ms }
}

// soon is like await, but ends before the client's slow timers could bring the result.
func (c *trial) soon(what string, done func() bool) {
	const limit = 3 * time.Second
	start := time.Now()
	c.await(what, func() bool { return done() || time.Since(start) > limit })
	c.require(done(), "waited %v for %s", limit, what)
}

// A pair is two nodes, and a client with an acquire queued at one and a standby session with the other.
type pair struct {
	c           *trial
	old, next   *script.Node
	call        *call
	first       *script.Request
	standby     *script.Session
	connections int // that the nodes had accepted by then
}

func (c *trial) waitingAtPair(changes ...func(*script.Config)) *pair {
	f := &pair{c: c, old: c.node(subscribable, term(1, 0xa))}
	f.next = c.node(subscribable, term(1, 0xb), follows(f.old))
	f.old.Announce(changes...)
	f.next.Announce(changes...)
	c.open(command{}, f.old, f.next)
	f.call = c.acquire(command{Key: "k", WaitMS: long, Retry: true})
	f.first = c.sent(f.old, f.call)
	c.next(f.next, "P")
	settle()
	sessions := slices.DeleteFunc(f.next.Sessions(), (*script.Session).Ended)
	c.require(len(sessions) == 1, "the client has kept %d sessions with the follower", len(sessions))
	f.standby, f.connections = sessions[0], f.count()
	return f
}

// idleInAFleet returns a pair that reports the largest spread, and whose client has no open call.
func (c *trial) idleInAFleet() *pair {
	f := c.waitingAtPair(spread(2000))
	f.first.Grant(7)
	f.call.granted(7)
	return f
}

// triesSoonAt requires that an acquire without a wait soon reaches n.
func (c *trial) triesSoonAt(n *script.Node) {
	c.acquire(command{Key: "other"})
	c.soon("the try-lock", func() bool {
		return slices.ContainsFunc(n.Requests("A"), func(r *script.Request) bool { return r.Key == "other" })
	})
}

func (f *pair) count() int { return len(f.old.Sessions()) + len(f.next.Sessions()) }

// movesTo requires that the acquire soon reaches n, on a session that is already open.
func (f *pair) movesTo(n *script.Node) (r *script.Request) {
	start := time.Now()
	r = f.c.sent(n, f.call)
	f.c.require(r.At.Sub(start) < 3*time.Second, "the call followed the leader only after %v", r.At.Sub(start))
	f.c.require(r.Session.Accepted.Before(start), "the leader change needed a new connection")
	return r
}

// reachesLeaderBehind requires that the client dials a load balancer again although it has a standby session through it.
func reachesLeaderBehind(c *trial, others ...*script.Node) {
	balancer := c.node(subscribable, term(1, 0xa))
	c.open(command{}, append(others, balancer)...)
	a := c.acquire(command{Key: "k", WaitMS: long})
	first := c.sent(balancer, a)
	balancer.Set(follows(balancer))
	balancer.Reroute(term(2, 0xb), leader)
	first.Move(balancer.Addr)
	time.Sleep(time.Duration(len(others)) * time.Second)
	c.soon("the acquire at the leader behind the same address", func() bool {
		return slices.ContainsFunc(balancer.Requests("A"), func(r *script.Request) bool { return r.Session != first.Session })
	})
}
