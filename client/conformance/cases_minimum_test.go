//go:build linux

package conformance

import (
	"regexp"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// minimum is the minimum hold of these cases, in milliseconds.
const minimum = 600_000

var minimumCases = []testCase{
	{"minimum-hold:first-lease", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: outageLease, AtLeastMS: minimum})
		r := c.sent(n, a)
		c.require(r.LeaseTime() == millis(minimum), "the first lease does not cover the minimum: %v", r)
		r.Grant(7)
		a.granted(7)

		keep := c.next(n, "K")
		c.require(keep.LeaseTime() == millis(outageLease), "a renewal does not have the caller's lease: %v", keep)
		c.outlastLease(n)
		c.require(a.held(), "the lock was lost within its first lease")
		n.Announce(leader)

		a.release(0).succeeds()
		r = c.next(n, "R")
		c.require(millis(int(r.DelayMS)) >= millis(minimum)-r.At.Sub(a.started), "the release ends the minimum early: %v", r)
	}},
	{"minimum-hold:below-the-lease", func(c *trial) {
		n := c.connected()
		r := c.sent(n, c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 60_000, AtLeastMS: 5000}))
		c.require(r.LeaseTime() == time.Minute, "the acquire does not have the caller's lease: %v", r)
	}},
	{"minimum-hold:refused", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 60_000, AtLeastMS: minimum})
		c.sent(n, a).Refuse(wire.CodeBadLease)
		message := a.fails(adapter.Refused).Message
		c.require(namesMinimum.MatchString(message), "the error does not name the minimum hold: %s", message)

		a = c.acquire(command{Key: "k", WaitMS: long, LeaseMS: minimum, AtLeastMS: 60_000})
		c.sent(n, a).Refuse(wire.CodeBadLease)
		message = a.fails(adapter.Refused).Message
		c.require(!namesMinimum.MatchString(message), "the error blames the minimum hold for the lease: %s", message)
	}},
	{"minimum-wait:default", func(c *trial) {
		n := c.connected()
		for _, tc := range []struct {
			acquire command
			want    time.Duration
		}{
			{command{UnsetWait: true, AtLeastMS: 30_000}, 10 * time.Second},
			{command{UnsetWait: true, AtLeastMS: minimum}, 30 * time.Second},
			{command{UnsetWait: true, AtLeastMS: 2900}, 0},
			{command{UnsetWait: true}, 30 * time.Second},
			{command{WaitMS: 30_000, AtLeastMS: 30_000}, 30 * time.Second},
			{command{WaitMS: 0, AtLeastMS: 30_000}, 0},
		} {
			tc.acquire.Key = "k"
			a := c.acquire(tc.acquire)
			r := c.sent(n, a)
			unsent := r.At.Sub(a.started)
			c.require(r.WaitTime() <= tc.want && r.WaitTime() >= tc.want-unsent, "want a wait of %v, got %v", tc.want, r)
			r.Answer(wire.OpTimeout)
			a.fails(adapter.Timeout)
		}
	}},
	{"minimum-hold:earlier-key-in-an-outage", func(c *trial) {
		n := c.connected(manual("K"))
		a, keep := c.extending(n)
		a.succeeds()
		n.Restart(manual(""))
		restarted := time.Now()
		c.await("a keep for the minimum after the outage", func() bool {
			return slices.ContainsFunc(n.Requests("K"), func(again *script.Request) bool {
				return again.Session.Accepted.After(restarted) && covers(again, a.started) && again.Token == keep.Token
			})
		})
	}},
	{"minimum-hold:earlier-key-before-delivery", func(c *trial) {
		n := c.connected(manual("K"))
		a, keep := c.extending(n)
		settle()
		c.require(!a.done(), "the lock was delivered before its lease covered the minimum")
		keep.Answer(wire.OpKept)
		a.succeeds()
	}},
	{"minimum-hold:earlier-key-refused", func(c *trial) {
		n := c.connected(manual("K"))
		a, keep := c.extending(n)
		keep.Refuse(wire.CodeBadLease)
		a.fails(adapter.Refused)
		c.await("both releases", func() bool { return len(n.Requests("R")) == 2 })
		for _, r := range n.Requests("R") {
			c.require(r.DelayMS == 0, "the release of an unused grant is delayed: %v", r)
		}
	}},
	{"minimum-hold:earlier-key-not-held", func(c *trial) {
		a, keep := c.extending(c.connected(manual("K")))
		keep.Answer(wire.OpNotHeld)
		a.fails(adapter.Indeterminate)
	}},
	{"minimum-hold:several-keys", func(c *trial) {
		n := c.connected()
		a := c.acquireAll(n, command{LeaseMS: 60_000, AtLeastMS: minimum}, "a", "b")
		first := c.sent(n, a)
		c.require(first.LeaseTime() == time.Minute, "a key is taken for the minimum while the call waits for another: %v", first)
		first.Grant(1)
		second := c.sent(n, a)
		c.require(second.LeaseTime() == millis(minimum), "the first lease does not cover the minimum: %v", second)
		sleepUntil(second.At.Add(1500 * time.Millisecond))
		for _, keep := range n.Requests("K") {
			c.require(keep.LeaseTime() <= time.Minute, "a key is kept for the minimum while the call waits for another: %v", keep)
		}
		complete := time.Now()
		second.Grant(2)
		a.succeeds()
		c.require(slices.ContainsFunc(n.Requests("K"), func(keep *script.Request) bool { return keep.Key == "a" && covers(keep, complete) }),
			"the first key was delivered before its lease covered the minimum")
		a.release(0).succeeds()
		for _, r := range n.Requests("R") {
			c.require(millis(int(r.DelayMS)+2) >= millis(minimum)-r.At.Sub(complete), "the minimum does not count from the last grant: %v", r)
		}
	}},
}

// namesMinimum matches the minimum hold in the words of any client.
var namesMinimum = regexp.MustCompile(`(?i)minimum hold|at.?least`)

// extending grants both keys of an acquire with a minimum hold, and returns the keep that extends the first one's lease.
func (c *trial) extending(n *script.Node) (a *call, keep *script.Request) {
	a = c.acquireAll(n, command{LeaseMS: 8000, AtLeastMS: minimum, NoRenew: true}, "a", "b")
	c.sent(n, a).Grant(7)
	r := c.sent(n, a)
	r.Grant(8)
	c.await("a keep", func() bool { keep = c.poll(n, "K"); return keep != nil || a.done() })
	c.require(keep != nil, "the lock was delivered before its lease covered the minimum")
	c.require(keep.Token == 7 && covers(keep, r.At), "the keep does not cover the minimum: %v", keep)
	return a, keep
}

// covers reports whether a keep makes the lease last for a minimum that started at start.
func covers(keep *script.Request, start time.Time) bool {
	return !keep.At.Add(keep.LeaseTime() + 2*time.Millisecond).Before(start.Add(millis(minimum)))
}
