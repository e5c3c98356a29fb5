//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var deadlineCases = []testCase{
	{"long-wait:renewed-before-delivery", func(c *trial) {
		if !*slowFlag {
			c.t.Skip("takes over four minutes; run with -slow")
		}
		n := c.connected(manual("K"))
		a := c.acquire(command{Key: "k", WaitMS: 600_000})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(258 * time.Second))
		r.Grant(7)
		c.await("a keep", func() bool { return a.done() || len(n.Requests("K")) > 0 })
		c.require(!a.done(), "the call ended before the grant was renewed")
		n.Set(manual(""))
		c.next(n, "K").Answer(wire.OpKept)
		a.granted(7)
	}},
	{"one-deadline:waits-for-the-reply", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000})
		r := c.sent(n, a)
		result := a.fails(adapter.Indeterminate)
		took := result.at.Sub(a.started)
		c.require(took >= 2*time.Second+transport-100*time.Millisecond, "gave up after %v, before the total deadline", took)
		c.require(result.at.Sub(r.At) < 4*time.Second+transport, "gave up after %v, long after the total deadline", took)
		c.once(r)
	}},
	{"one-deadline:kept-across-redirects", func(c *trial) {
		n, target := c.connected(), c.node()
		a := c.acquire(command{Key: "k", WaitMS: 6000})
		first := c.sent(n, a)
		sleepUntil(first.At.Add(3 * time.Second))
		n.Set(follows(target))
		first.Move(target.Addr)
		c.sent(target, a)
		took := a.fails(adapter.Indeterminate).at.Sub(first.At)
		c.require(took < 8*time.Second+transport, "gave up after %v: the redirect extended the deadline", took)
	}},
	{"one-deadline:grant-after-the-wait", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(3 * time.Second))
		r.Grant(7)
		a.granted(7)
	}},
	{"wire-wait:rounded-up", func(c *trial) {
		n := c.connected()
		c.hold(n, "warm-up", long, 1)
		for _, waitMS := range []int{20_900, 900, 255_000, 86_400_000} {
			a := c.acquire(command{Key: "k", WaitMS: waitMS})
			r := c.sent(n, a)
			c.requireWireWait(a, r, 0)
			r.Answer(wire.OpBusy)
			a.fails(adapter.Busy)
		}
	}},
	{"wire-wait:milliseconds", fractionalWait},
	{"wire-wait:later-key", func(c *trial) {
		const wait, spent = 5 * time.Second, 300 * time.Millisecond
		n := c.connected()
		a := c.acquireAll(n, command{WaitMS: int(wait.Milliseconds()), LeaseMS: long}, "a", "b")
		first := c.sent(n, a)
		sleepUntil(first.At.Add(spent))
		first.Grant(1)

		second := c.sent(n, a)
		c.requireWireWait(a, second, spent)
		c.require(second.WaitTime() < wait, "the rest of the wait was rounded up to %v", second.WaitTime())
	}},
	{"wire-wait:late-connection", lateConnection},
	{"no-late-send:leader-after-the-wait", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000})
		r := c.sent(n, a)
		n.Set(leaderless)
		r.Move("")
		sleepUntil(r.At.Add(2300 * time.Millisecond))
		n.Set(leader)
		c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 1 })
		c.once(r)
		a.fails(adapter.Unavailable)
		c.hold(n, "next", long, 1)
		c.once(r)
	}},
	{"no-late-send:paused-client", func(c *trial) {
		n, target := c.connected(), c.node()
		a := c.acquire(command{Key: "k", WaitMS: 2000})
		r := c.sent(n, a)
		c.pause()
		n.Set(follows(target))
		r.Move(target.Addr)
		sleepUntil(r.At.Add(2300 * time.Millisecond))
		c.resume()
		c.await("the result", func() bool { return a.done() || len(target.Requests("A")) > 0 })
		c.once(r)
		a.fails(adapter.Unavailable)
	}},
	{"wait-zero:finds-a-connection", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k"})
		first := c.sent(n, a)
		n.Set(leaderless)
		first.Move("")
		time.Sleep(time.Second)
		n.Set(leader)
		second := c.sent(n, a)
		c.require(first.WaitTime() == 0 && second.WaitTime() == 0, "a wait of 0 was changed on the wire: %v, %v", first, second)
		c.require(second.Owner == first.Owner, "the owner changed although the acquire was not executed")
		second.Grant(7)
		a.granted(7)
	}},
	{"wait-zero:five-seconds", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k"})
		r := c.sent(n, a)
		n.Set(leaderless)
		r.Move("")
		took := a.fails(adapter.Unavailable, adapter.Timeout).at.Sub(r.At)
		c.require(took < transport+2*time.Second, "gave up after %v, want 5 s", took)
	}},
	{"wait-zero:one-attempt", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", Retry: true})
		r := c.sent(n, a)
		r.Session.Reset()
		a.fails(adapter.Indeterminate)
		c.once(r)
	}},
}

// fractionalWait requires that a wait of 1.1 s is sent as no more than most, and ends as a timeout.
func fractionalWait(c *trial) {
	n := c.connected()
	c.hold(n, "warm-up", long, 1)
	for range 3 { // an acquire that is sent late may use X for that reason alone
		a := c.acquire(command{Key: "k", WaitMS: 1100})
		r := c.sent(n, a)
		c.requireWireWait(a, r, 0)
		c.require(r.WaitTime() <= millis(a.WaitMS), "a wait of 1.1 s was rounded up to %v", r.WaitTime())
		r.Answer(wire.OpTimeout)
		a.fails(adapter.Timeout)
	}
}

// lateConnection leaves an acquire without a leader for a part of its wait.
func lateConnection(c *trial) {
	n := c.connected()
	a := c.acquire(command{Key: "k", WaitMS: 255_000})
	first := c.sent(n, a)
	n.Set(leaderless)
	first.Move("")
	time.Sleep(2500 * time.Millisecond)
	spent := time.Since(first.At)
	n.Set(leader)
	second := c.sent(n, a)
	c.requireWireWait(a, second, spent)
	second.Grant(7)
	a.granted(7)
}

// requireWireWait checks the wait in r, given that the call had run for at least spent when it sent r.
func (c *trial) requireWireWait(a *call, r *script.Request, spent time.Duration) {
	wait := millis(a.WaitMS)
	least := max(wait-r.At.Sub(a.started)-2*time.Millisecond, time.Millisecond)
	most := (wait - spent + time.Second - 1).Truncate(time.Second)
	c.require(r.WaitTime() >= least, "the wire wait is %v, but at least %v was left", r.WaitTime(), least)
	c.require(r.WaitTime() <= most, "the wire wait is %v, but at most %v was left", r.WaitTime(), most)
}
