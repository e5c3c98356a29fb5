//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// Nodes without a term of their own have the same epoch, so none is evidence against another.
var failoverCases = []testCase{
	{"unresponsive:holder-moves-on", func(c *trial) {
		old, current := c.node(), c.node(leaderless)
		c.open(command{}, old, current)
		a, r := c.hold(old, "k", 12_000, 7)
		old.Set(silent)
		current.Set(leader)
		c.await("a keep at the new leader", func() bool { return len(current.Requests("K")) > 0 || !a.lostAt().IsZero() })
		sleepUntil(r.At.Add(12 * time.Second))
		c.require(a.held(), "the lock was lost although a new leader was available")
	}},
	{"unresponsive:waiter-moves-on", func(c *trial) {
		old, current := c.node(), c.node(leaderless)
		c.open(command{}, old, current)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		first := c.sent(old, a)
		old.Set(silent)
		current.Set(leader)
		second := c.sent(current, a)
		c.require(second.Owner != first.Owner, "the acquire was sent again: %v", second)
		second.Grant(7)
		a.granted(7)
	}},
	{"unresponsive:idle-session-is-checked-too", func(c *trial) {
		old, alias, current := c.node(term(1, 0xa)), c.node(term(1, 0xa), leaderless), c.node(term(2, 0xb), leaderless)
		c.open(command{}, old, alias, current)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(old, a)
		old.Set(silent)
		alias.Set(leader)
		time.Sleep(1200 * time.Millisecond)
		alias.Set(silent)
		current.Set(leader)
		failed := time.Now()
		took := c.sent(current, a).At.Sub(failed)
		c.require(took < 3*time.Second, "an idle session with the silent leader delayed the search for %v", took)
	}},
	{"unresponsive:looks-elsewhere-early", func(c *trial) {
		old, current := c.node(term(1, 0xa)), c.node(term(2, 0xb), leaderless)
		c.open(command{}, old, current)
		c.sent(old, c.acquire(command{Key: "k", WaitMS: long}))
		time.Sleep(time.Second)
		before, failed := len(current.Sessions()), time.Now()
		old.Set(silent)
		c.await("a connection to another node", func() bool { return len(current.Sessions()) > before })
		took := current.Sessions()[before].Accepted.Sub(failed)
		c.require(took < time.Second, "the search for another leader began after %v", took)
	}},
	{"slow-leader:no-new-connections", func(c *trial) {
		n := c.node(term(1, 0xa), delayed(250*time.Millisecond))
		follower := c.node(follows(n))
		c.open(command{}, n, follower)
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		settle()
		before := len(n.Sessions()) + len(follower.Sessions())
		time.Sleep(3 * time.Second)
		opened := len(n.Sessions()) + len(follower.Sessions()) - before
		c.require(opened == 0, "%d new connections while the leader answered every ping", opened)
		r.Grant(7)
		a.granted(7)
	}},
	{"slow-leader:followers-are-told", func(c *trial) {
		n := c.node(term(0x1_0a05, 0xa))
		follower := c.node(follows(n))
		c.open(command{}, n, follower)
		c.sent(n, c.acquire(command{Key: "k", WaitMS: long}))
		settle()
		before := len(follower.Requests("P"))
		n.Set(silent)
		c.await("a probe at the follower", func() bool { return len(follower.Requests("P")) > before })
		probe := follower.Requests("P")[before]
		c.require(probe.Owner == wire.ProbeOwner|0x0a05, "the probe does not name the silent leader's epoch: %v", probe)
	}},
	{"evidence:later-leader", func(c *trial) {
		old, current := c.node(term(1, 0xa)), c.node(term(2, 0xb), leaderless)
		c.open(command{}, old, current)
		a := c.acquire(command{Key: "k", WaitMS: long, Retry: true})
		c.sent(old, a)
		old.Set(silent)
		current.Set(leader)
		second := c.sent(current, a)
		took := second.At.Sub(second.Session.Accepted)
		c.require(took < 400*time.Millisecond, "the call stayed with the old leader for %v after the new one was found", took)
		second.Grant(7)
		a.granted(7)
	}},
	{"evidence:same-node-at-two-addresses", func(c *trial) { outlastsAStall(c, term(5, 0xa), leader) }},
	{"evidence:same-node-elected-again", func(c *trial) { outlastsAStall(c, term(6, 0xa), leader) }},
	{"evidence:deposed-leader", func(c *trial) { outlastsAStall(c, term(4, 0xb), leader) }},
	{"evidence:stale-redirect", func(c *trial) {
		dead := c.node()
		dead.Close()
		outlastsAStall(c, follows(dead))
	}},
}

func term(epoch, process uint64) func(*script.Config) {
	return func(c *script.Config) { c.Epoch, c.Process = epoch, process }
}

func delayed(d time.Duration) func(*script.Config) {
	return func(c *script.Config) { c.Delay = d }
}

// outlastsAStall requires that an acquire survives three seconds in which its leader, of epoch 5, answers nothing and
// another endpoint behaves as given.
func outlastsAStall(c *trial, changes ...func(*script.Config)) {
	n, other := c.node(term(5, 0xa)), c.node(leaderless)
	c.open(command{}, n, other)
	a := c.acquire(command{Key: "k", WaitMS: long})
	r := c.sent(n, a)
	n.Set(silent)
	for _, change := range changes {
		other.Set(change)
	}
	time.Sleep(3 * time.Second)
	c.require(!a.done() && !r.Session.Ended(), "the session was given up without evidence of a later leader")
	r.Grant(7)
	a.granted(7)
}
