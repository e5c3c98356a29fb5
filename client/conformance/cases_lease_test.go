//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var leaseCases = []testCase{
	{"renew:beyond-the-lease", func(c *trial) {
		n := c.connected()
		a, r := c.hold(n, "k", 4000, newlines)
		sleepUntil(r.At.Add(6 * time.Second))
		c.require(a.held() && a.lostAt().IsZero(), "the lock was not kept beyond its first lease")
		keep := c.next(n, "K")
		c.require(keep.Key == "k" && keep.Token == newlines && keep.LeaseTime() == 4*time.Second, "the keep does not match the lock: %v", keep)
	}},
	{"renew:without-a-reference", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 3000, Forget: true})
		c.sent(n, a).Grant(7)
		sleepUntil(a.granted(7).at.Add(3 * time.Second))
		c.require(len(n.Requests("K")) >= 2, "the renewals stopped when the lock and the client were garbage collected")
		c.none(n, "R", "the lock was released when it was garbage collected")
	}},
	{"renew:after-a-reset", func(c *trial) {
		n := c.connected(manual("K"))
		a, r := c.hold(n, "k", 6000, 7)
		c.keep(n, a)
		n.Restart(manual(""))
		sleepUntil(r.At.Add(6 * time.Second))
		c.require(a.held(), "the lock was lost although its keep could have been retried")
	}},
	{"keep-holding:without-a-leader", func(c *trial) {
		n := c.connected()
		a, r := c.hold(n, "k", 9000, 7)
		n.Restart(leaderless)
		sleepUntil(r.At.Add(4 * time.Second))
		c.require(a.held() && a.lostAt().IsZero(), "the lock was given up long before its lease deadline")
	}},
	{"lease-deadline:from-the-acquire", func(c *trial) {
		n := c.connected(manual("K"))
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 4000})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(1500 * time.Millisecond))
		r.Reply(r.Granted(7, 0))
		a.granted(7)
		c.requireLostAt(a, r.At.Add(4*time.Second))
	}},
	{"lease-deadline:from-the-keep", func(c *trial) {
		n := c.connected(manual("K"))
		a, _ := c.hold(n, "k", 5000, 7)
		keep := c.keep(n, a)
		sleepUntil(keep.At.Add(time.Second))
		keep.Answer(wire.OpKept)
		c.requireLostAt(a, keep.At.Add(5*time.Second))
	}},
	{"lease-deadline:time-in-the-queue", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 3000})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(3100 * time.Millisecond))
		r.Grant(7)
		a.granted(7)
	}},
	{"lease-deadline:excessive-waited-ms", func(c *trial) {
		n := c.connected(manual("K"))
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 3000})
		r := c.sent(n, a)
		r.Reply(r.Granted(7, time.Minute))
		c.requireLostAt(a, a.granted(7).at.Add(3*time.Second))
	}},
	{"lease-deadline:refused-keep", func(c *trial) {
		n := c.connected(manual("K"))
		a, r := c.hold(n, "k", 4000, 7)
		end := time.Now().Add(r.LeaseTime())
		c.keep(n, a).Refuse(wire.CodeForbidden)
		c.requireLostAt(a, end)
	}},
	{"loss-signal:before-the-lease-ends", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 5000})
		r := c.sent(n, a)
		n.Set(silent)
		r.Reply(r.Granted(7, 0))
		a.granted(7)
		late := a.awaitLoss().Sub(r.At.Add(5 * time.Second))
		c.require(late < 0, "the loss signal came %v after the server could have granted the key again", late)
	}},
	{"check-clock:after-a-pause", func(c *trial) {
		n := c.connected(manual("K"))
		a, _ := c.hold(n, "k", 3000, 7)
		keep := c.keep(n, a)
		var check *call
		c.whilePaused(keep.At.Add(3*time.Second), func() {
			keep.Answer(wire.OpKept)
			check = c.send("check", command{Target: a.ID})
		})
		c.require(!check.succeeds().Held, "the lock counts as held after a pause beyond its lease")
		a.awaitLoss()
		n.Set(manual(""))
		settle()
		c.require(!a.held(), "a lost lock counts as held again")
	}},
	{"not-held:ends-the-lock", func(c *trial) {
		n := c.connected(manual("K"))
		a, _ := c.hold(n, "k", 9000, 7)
		keep := c.keep(n, a)
		keep.Answer(wire.OpNotHeld)
		c.require(a.awaitLoss().Sub(keep.At) < 2*time.Second, "the lock outlived the N")
		c.require(!a.held(), "the lock counts as held after its loss signal")
	}},
	{"release:ends-the-lock-at-once", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", 4000, 7)
		a.release(0)
		r := c.next(n, "R")
		c.require(!a.held(), "the lock counts as held while its release is unanswered")
		sleepUntil(r.At.Add(2500 * time.Millisecond))
		for _, keep := range n.Requests("K") {
			c.require(keep.Session != r.Session || keep.At.Before(r.At), "a keep followed the release: %v", keep)
		}
	}},
	{"release:retried", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(0)
		c.next(n, "R")
		n.Restart(manual(""))
		release.succeeds()
		c.released(n, "k", 7)
	}},
	{"release:late-reply", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(0)
		first := c.next(n, "R")
		sleepUntil(first.At.Add(1500 * time.Millisecond))
		first.Answer(wire.OpReleased) // any later attempt stays unanswered
		release.succeeds()
	}},
	{"release:not-held", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(0)
		c.next(n, "R").Answer(wire.OpNotHeld)
		c.await("the result", release.done)
		c.require(len(n.Requests("R")) == 1, "the release was repeated, so N may mean that it succeeded")
		release.fails(adapter.NotHeld)
	}},
}

// keep waits for a keep of the lock.
func (c *trial) keep(n *script.Node, a *call) (r *script.Request) {
	c.await("a keep", func() bool { r = c.poll(n, "K"); return r != nil || !a.lostAt().IsZero() })
	c.require(r != nil, "the lock was lost without a keep")
	return r
}

// requireLostAt requires that the lock does not count as held at the end of the server's lease.
func (c *trial) requireLostAt(a *call, end time.Time) {
	sleepUntil(end)
	c.require(!a.held(), "the lock counts as held after its lease deadline")
	a.awaitLoss()
}
