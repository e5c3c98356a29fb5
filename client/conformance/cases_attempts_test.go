//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var attemptCases = []testCase{
	{"attempt-timeout:unconfirmed", func(c *trial) {
		c.timeoutAfterReset(c.connected(manual("Q"))).fails(adapter.Indeterminate)
	}},
	{"attempt-timeout:confirmed", func(c *trial) {
		n := c.connected()
		c.timeoutAfterReset(n).fails(adapter.Timeout)
		first, queries := n.Requests("A")[0], n.Requests("Q")
		c.require(len(queries) > 0 && queries[len(queries)-1].At.Sub(first.At) > first.WaitTime()-500*time.Millisecond,
			"a timeout was reported without a query after the first attempt's wait")
	}},
	{"attempt-timeout:busy-after-a-reset", func(c *trial) {
		n := c.connected()
		a, _, second := c.secondAttempt(n, long)
		second.Answer(wire.OpBusy)
		a.fails(adapter.Indeterminate)
	}},
	{"timeout-means-taken:outage-until-after-the-wait", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000, Retry: true})
		r := c.sent(n, a)
		n.Restart(leaderless)
		sleepUntil(r.At.Add(2500 * time.Millisecond))
		n.Announce(leader)
		a.fails(adapter.Unavailable, adapter.Indeterminate)
	}},
	{"timeout-means-taken:no-leader", func(c *trial) {
		n := c.connected()
		c.hold(n, "warm-up", long, 1)
		n.Restart(leaderless)
		settle()
		c.acquire(command{Key: "k", WaitMS: 1000, Retry: true}).fails(adapter.Unavailable)
	}},
	{"timeout-means-taken:later-key", func(c *trial) {
		n := c.connected()
		a := c.send("acquire_all", command{Keys: []string{"a", "b"}, WaitMS: 2000, LeaseMS: long})
		c.await("an acquire", func() bool { return a.done() || len(n.Requests("A")) > 0 })
		if a.done() {
			a.optional()
		}
		first := c.sent(n, a)
		sleepUntil(first.At.Add(2300 * time.Millisecond))
		first.Grant(7)

		// The client may give the second key an immediate attempt.
		c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 1 })
		if second := c.poll(n, "A"); second != nil {
			second.Answer(wire.OpTimeout)
			a.fails(adapter.Timeout)
		} else {
			a.fails(adapter.Unavailable)
		}
	}},
	{"new-attempt:new-owner-same-deadline", func(c *trial) {
		n := c.connected()
		a, first, second := c.secondAttempt(n, long)
		c.require(second.Owner != first.Owner, "the new attempt has the owner of the first")
		c.requireWireWait(a, second, attemptLife)
		second.Grant(7)
		a.granted(7)
	}},
	{"new-attempt:none-after-the-wait", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000, Retry: true})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(2300 * time.Millisecond))
		r.Session.Reset()
		a.fails(adapter.Indeterminate)
		c.once(r)
	}},
	{"earlier-attempts:released", earlierAttempt},
	{"orphans:only-its-own", func(c *trial) {
		n := c.connected(heldBy(12345, 666))
		a, _, second := c.secondAttempt(n, long)
		c.next(n, "Q")
		settle()
		c.none(n, "R", "the client released another holder's grant")
		second.Grant(667)
		a.granted(667)
	}},
	{"keep-place:new-attempt", func(c *trial) {
		a, _, second := c.secondAttempt(c.connected(), long)
		c.requireQueued(a, second)
	}},
	{"keep-place:redirect", func(c *trial) {
		n, target := c.connected(), c.node()
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(attemptLife))
		n.Set(follows(target))
		r.Move(target.Addr)
		c.requireQueued(a, c.sent(target, a))
	}},
}

// attemptLife is how long a first attempt waits before its leader fails.
const attemptLife = 1200 * time.Millisecond

// secondAttempt starts an acquire of "k" that waits through a failover, and resets its first session.
func (c *trial) secondAttempt(n *script.Node, waitMS int) (a *call, first, second *script.Request) {
	a = c.acquire(command{Key: "k", WaitMS: waitMS, Retry: true})
	first = c.sent(n, a)
	sleepUntil(first.At.Add(attemptLife))
	first.Session.Reset()
	return a, first, c.sent(n, a)
}

// timeoutAfterReset lets a second attempt time out.
func (c *trial) timeoutAfterReset(n *script.Node) *call {
	a, _, second := c.secondAttempt(n, 4000)
	sleepUntil(second.At.Add(second.WaitTime()))
	second.Answer(wire.OpTimeout)
	return a
}

// earlierAttempt grants the first attempt only after the client has already asked about it once.
func earlierAttempt(c *trial) {
	n := c.connected()
	a, first, second := c.secondAttempt(n, long)
	c.next(n, "Q")
	n.Set(heldBy(first.Owner, newlines))
	c.released(n, "k", newlines)
	second.Grant(newlines + 1)
	a.granted(newlines + 1)
}

func (c *trial) requireQueued(a *call, r *script.Request) {
	queued, most := millis(int(r.WaitedMS)), r.At.Sub(a.started)+2*time.Millisecond
	c.require(queued >= attemptLife*9/10 && queued <= most, "queued_ms is %v, want %v to %v", queued, attemptLife, most)
}
