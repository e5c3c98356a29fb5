//go:build linux

package conformance

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
)

// maximum is the maximum hold time of these cases, in milliseconds. It takes a renewal of outageLease to reach it.
const maximum = 3500

var maximumCases = []testCase{
	{"maximum-hold:ends-a-handle", func(c *trial) {
		n := c.node()
		c.open(command{Hooks: true}, n)
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: long, AtMostMS: maximum})
		r := c.sent(n, a)
		time.Sleep(time.Second) // the wait does not count
		granted := time.Now()
		r.Grant(7)
		a.granted(7)
		c.lostAtMaximum(a, granted)
		c.require(!a.held(), "the lock is held beyond its maximum")
		c.awaitEvent("lost k")
		c.none(n, "R", "the key was released although its work may be running")
		message := a.release(0).fails(adapter.NotHeld).Message
		c.require(strings.Contains(message, "maximum hold"), "the error does not name the limit: %s", message)
		c.released(n, "k", 7)
	}},
	{"maximum-hold:ends-a-term", func(c *trial) {
		n := c.connected()
		a := c.leadAtMost(n, maximum)
		c.lostAtMaximum(a, a.started)
		c.leftToExpire(n)
		a.finish(false)
		c.released(n, "k", 7)
		c.elect(n, a, 8)
	}},
	{"maximum-hold:after-a-close", func(c *trial) {
		n := c.connected()
		a := c.leadAtMost(n, maximum)
		limit := time.Now().Add(millis(maximum))
		c.closeUnder(a)
		sleepUntil(limit)
		c.leftToExpire(n)
	}},
	{"maximum-hold:released-after-a-later-close", func(c *trial) {
		n := c.connected()
		a := c.send("campaign", command{Key: "k", LeaseMS: long, AtMostMS: maximum})
		c.elect(n, a, 7)
		a.awaitLoss()
		c.closeUnder(a)
		a.finish(false).fails(adapter.Closed)
		c.released(n, "k", 7)
	}},
	{"maximum-hold:already-lost", func(c *trial) {
		n := c.connected()
		a := c.leadAtMost(n, outageLease*3/2)
		c.loseInOutage(n, a)
		n.Announce(leader)
		time.Sleep(millis(outageLease) * 2 / 3)
		c.require(c.poll(n, "K") == nil, "the grant was renewed beyond its maximum")
		a.finish(false)
		c.released(n, "k", 7)
	}},
	{"maximum-hold:several-keys", func(c *trial) {
		n := c.connected()
		a := c.acquireAll(n, command{LeaseMS: outageLease, AtMostMS: maximum}, "a", "b")
		c.sent(n, a).Grant(1)
		second := c.sent(n, a)
		time.Sleep(time.Second)
		complete := time.Now()
		second.Grant(2)
		a.succeeds()
		c.lostAtMaximum(a, complete)
		c.leftToExpire(n)
	}},
	{"maximum-hold:invalid", func(c *trial) {
		n := c.connected()
		c.acquire(command{Key: "k", AtMostMS: -1}).fails(adapter.Refused)
		c.acquire(command{Key: "k", AtLeastMS: maximum + 1, AtMostMS: maximum}).fails(adapter.Refused)
		c.none(n, "A", "an acquire with an invalid maximum was sent")
	}},
}

// leadAtMost is like lead, with a maximum hold time.
func (c *trial) leadAtMost(n *script.Node, atMostMS int) *call {
	a := c.send("campaign", command{Key: "k", LeaseMS: outageLease, AtMostMS: atMostMS})
	c.elect(n, a, 7)
	return a
}

// lostAtMaximum waits for the loss of a lock that was granted between earliest and now.
func (c *trial) lostAtMaximum(a *call, earliest time.Time) {
	overdue := time.Now().Add(millis(maximum) + 1500*time.Millisecond)
	c.await("the loss signal", func() bool { return !a.lostAt().IsZero() || time.Now().After(overdue) })
	c.require(!a.lostAt().IsZero(), "no loss was signaled at the maximum")
	held := a.lostAt().Sub(earliest)
	c.require(held > millis(maximum-100), "the lock was lost after %v, before its maximum", held)
}

// leftToExpire requires that the client neither renews nor releases a lock whose maximum has passed.
func (c *trial) leftToExpire(n *script.Node) {
	arrivedBy := time.Now().Add(time.Second) // for a keep that was sent before the limit
	time.Sleep(millis(outageLease))
	late := slices.ContainsFunc(n.Requests("K"), func(keep *script.Request) bool { return keep.At.After(arrivedBy) })
	c.require(!late, "the grant was renewed beyond its maximum")
	c.none(n, "R", "the key was released although its work may be running")
}
