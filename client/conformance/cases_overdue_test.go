//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// overdueLease leaves seconds between a renewal that has become overdue and the lease deadline.
const overdueLease = 7 * time.Second

var overdueCases = []testCase{
	{"overdue-renewal:late-kept", func(c *trial) {
		a, keep, firstEnd := c.overdueKeep(c.connected(term(1, 0xa), manual("K")), unchanged)
		keep.Answer(wire.OpKept) // any later attempt stays unanswered
		sleepUntil(firstEnd)
		c.require(a.held(), "the late K did not extend the lease")
		c.requireLostAt(a, keep.At.Add(overdueLease))
	}},
	{"overdue-renewal:late-not-held", func(c *trial) {
		a, keep, _ := c.overdueKeep(c.connected(term(1, 0xa), manual("K")), unchanged)
		keep.Answer(wire.OpNotHeld)
		answered := time.Now()
		c.require(a.awaitLoss().Sub(answered) < time.Second, "the lock outlived the N")
	}},
	{"overdue-renewal:answered-during-a-search", func(c *trial) {
		n := c.connected(subscribable, term(1, 0xa), manual("K"))
		a, keep, firstEnd := c.overdueKeep(n, silent)
		n.Announce(leaderless)
		keep.Answer(wire.OpKept)
		sleepUntil(firstEnd)
		c.require(a.held(), "the late K did not extend the lease while there was no leader")
	}},
	{"overdue-renewal:only-working-session", func(c *trial) {
		n := c.node(term(1, 0xa), manual("K"))
		c.open(command{}, n)
		a, r := c.hold(n, "k", int(overdueLease.Milliseconds()), 7)
		n.Reroute(full)
		for time.Since(r.At) < overdueLease {
			keep := c.keep(n, a)
			sleepUntil(keep.At.Add(1200 * time.Millisecond))
			keep.Answer(wire.OpKept)
		}
		c.require(a.held() && !r.Session.Ended(), "the client gave up a session on which every keep was answered")
	}},
	{"overdue-renewal:cut-off-leader-answers-pings", func(c *trial) {
		old := c.node(subscribable, term(1, 0xa), manual("K"))
		next := c.node(subscribable, term(2, 0xb), leaderless)
		c.open(command{}, old, next)
		a, _, firstEnd := c.overdueKeep(old, unchanged)
		next.Announce(leader)
		sleepUntil(firstEnd)
		c.require(a.held(), "the keep was not repeated at the new leader")
	}},
}

// overdueKeep takes a lock from n, changes the node at the first keep, and returns when that keep is overdue. firstEnd is
// when the lease ends without a renewal.
func (c *trial) overdueKeep(n *script.Node, change func(*script.Config)) (a *call, keep *script.Request, firstEnd time.Time) {
	a, _ = c.hold(n, "k", int(overdueLease.Milliseconds()), 7)
	firstEnd = time.Now().Add(overdueLease)
	keep = c.keep(n, a)
	n.Set(change)
	sleepUntil(keep.At.Add(1500 * time.Millisecond))
	return a, keep, firstEnd
}
