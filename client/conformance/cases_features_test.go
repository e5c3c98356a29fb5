//go:build linux

package conformance

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var featureCases = []testCase{
	{"watch:waits-and-follows-versions", func(c *trial) {
		n := c.connected()
		w := c.send("watch", command{Key: "k"})
		c.next(n, "W").Page(newlines, 1, 0, 7)
		w.lists(7)
		r := c.next(n, "W")
		c.require(r.HoldersVersion == newlines && r.WaitTime() > 0, "the watch does not wait for a change of the last version: %v", r)
		time.Sleep(min(r.WaitTime(), transport+1500*time.Millisecond))
		c.require(!r.Session.Ended() && len(n.Requests("W")) == 2, "a waiting watch was treated as overdue")
		r.Page(2, 0, 0)
		w.lists()
		r = c.next(n, "W")
		w.cancel()
		c.require(c.next(n, "C").Owner == r.Owner, "the cancel has another owner than the watch")
	}},
	{"watch:pages", func(c *trial) {
		n := c.connected()
		w := c.send("watch", command{Key: "k"})
		for _, page := range []struct{ after, version, next, token uint64 }{{0, 1, 5, 5}, {5, 2, 0, 7}, {0, 2, 6, 6}, {6, 2, 0, 7}} {
			r := c.next(n, "W")
			c.require(!w.done(), "an incomplete or inconsistent list was reported")
			c.require(r.Token == page.after, "want the page after %d, got %v", page.after, r)
			r.Page(page.version, 2, page.next, page.token)
		}
		w.lists(6, 7)
	}},
	{"watch:leader-change", func(c *trial) {
		n := c.connected()
		w := c.send("watch", command{Key: "k"})
		c.next(n, "W").Page(1, 1, 0, 7)
		w.lists(7)
		c.next(n, "W").Session.Reset()
		c.next(n, "W").Page(2, 1, 0, 8)
		w.lists(8)
	}},
	{"arguments:on-the-wire", func(c *trial) {
		n := c.connected()
		for _, want := range []struct {
			cmd   command
			limit uint32
		}{
			{command{LeaseMS: 255_000}, 1},
			{command{LeaseMS: 256_000}, 1},
			{command{LeaseMS: 86_400_000, Limit: 65535}, 65535},
			{command{LeaseMS: 60_000, Shared: true}, wire.Unlimited},
			{command{LeaseMS: 60_000, Value: strings.Repeat("é", 512)}, 1},
		} {
			want.cmd.Key = "clé"
			a := c.acquire(want.cmd)
			r := c.sent(n, a)
			c.require(r.Key == a.Key && r.LeaseTime() == millis(a.LeaseMS) && max(r.Limit, 1) == want.limit && string(r.Value) == a.Value,
				"the acquire differs from the call: %v", r)
			r.Grant(7)
			a.granted(7)
			a.release(0).succeeds()
		}
	}},
	{"arguments:out-of-range", func(c *trial) {
		n := c.connected()
		for _, cmd := range []command{{WaitMS: -1000, LeaseMS: long}, {WaitMS: 86_401_000, LeaseMS: long}, {LeaseMS: 86_401_000}} {
			cmd.Key = "k"
			a := c.acquire(cmd)
			c.await("the result", func() bool { c.none(n, "A", "an argument out of range was adjusted"); return a.done() })
			a.fails(adapter.Refused)
		}
	}},
	{"delayed-release:remainder", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(60_000)
		first := c.next(n, "R")
		sleepUntil(first.At.Add(400 * time.Millisecond))
		n.Restart(manual(""))
		release.succeeds()
		all := n.Requests("R")
		for _, r := range all {
			c.require(r.Token == 7 && millis(int(r.DelayMS)+2) >= time.Minute-r.At.Sub(release.started), "the delay ends early: %v", r)
		}
		c.require(all[len(all)-1].DelayMS <= 59_700, "the retry starts the delay again: %v", all)
	}},
	{"delayed-release:refused", func(c *trial) {
		n := c.connected(manual("R"))
		a, _ := c.hold(n, "k", long, 7)
		release := a.release(60_000)
		r := c.next(n, "R")
		n.Set(manual(""))
		r.Refuse(wire.CodeBadDelay)
		release.fails(adapter.Refused)
		settle()
		c.require(!slices.ContainsFunc(n.Requests("R"), func(r *script.Request) bool { return r.DelayMS == 0 }), "a refused D was replaced by R")
	}},
	{"delayed-release:passed", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", long, 7)
		a.release(-1000).succeeds()
		c.released(n, "k", 7)
		c.require(n.Requests("R")[0].DelayMS == 0, "the release has a delay")
	}},
	{"delayed-release:invalid", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", 3000, 7)
		a.release(wire.MaxLeaseMS + 1000).fails(adapter.Refused)
		settle()
		c.skipKeeps(n)
		time.Sleep(3 * time.Second)
		c.require(c.poll(n, "K") == nil, "the lock is still renewed after its release was refused")
		c.none(n, "R", "the key was released before the end of the delay")
	}},
	{"delayed-release:corrected", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", long, 7)
		a.release(wire.MaxLeaseMS + 1000).fails(adapter.Refused)
		a.release(0).succeeds()
		c.released(n, "k", 7)
	}},
	{"several-keys:free-after-the-wait", func(c *trial) {
		a, second := c.keyAfterTheWait()
		second.Grant(2)
		a.succeeds()
	}},
	{"several-keys:taken-after-the-wait", func(c *trial) {
		a, second := c.keyAfterTheWait()
		second.Answer(wire.OpTimeout)
		a.fails(adapter.Timeout)
	}},
	{"several-keys:order-and-rollback", func(c *trial) {
		n := c.connected()
		// In UTF-16, the last two keys have the opposite order.
		a := c.acquireAll(n, command{LeaseMS: long}, "\U0001F512", "a", "\uFF5E", "B", "a")
		var first time.Time
		for i, key := range []string{"B", "a", "\uFF5E", "\U0001F512"} {
			r := c.sent(n, a)
			c.require(r.Key == key, "key %d is %q, want %q", i+1, r.Key, key)
			if i == 0 {
				first = r.At
				sleepUntil(first.Add(attemptLife))
			} else {
				c.requireWireWait(a, r, attemptLife)
			}
			c.require(len(n.Requests("A")) == i+1, "the keys are not acquired one at a time")
			if i < 3 {
				r.Grant(uint64(i + 1))
			} else {
				r.Answer(wire.OpBusy)
			}
		}
		a.fails(adapter.Busy)
		for tokens := map[uint64]bool{}; len(tokens) < 3; {
			tokens[c.next(n, "R").Token] = true
		}
	}},
	{"several-keys:renewal-and-loss", func(c *trial) {
		n := c.connected()
		a := c.acquireAll(n, command{LeaseMS: 6000}, "a", "b")
		c.sent(n, a).Grant(1)
		second := c.sent(n, a)
		c.keep(n, a)
		n.Set(manual("K"))
		second.Grant(2)
		a.succeeds()
		c.await("the loss signal", func() bool {
			if r := c.poll(n, "K"); r != nil && r.Key == "a" {
				r.Answer(wire.OpKept)
			} else if r != nil {
				r.Answer(wire.OpNotHeld)
			}
			return !a.lostAt().IsZero()
		})
		c.require(!a.held(), "the keys count as held after the loss of one")
	}},
	{"several-keys:renewal-off", func(c *trial) {
		n := c.connected()
		a := c.acquireAll(n, command{LeaseMS: 3000, NoRenew: true}, "a", "b")
		first := c.sent(n, a)
		first.Grant(1)
		second := c.sent(n, a)
		sleepUntil(second.At.Add(3 * time.Second))
		c.require(len(n.Requests("K")) > 0, "the first key was not renewed while the call waited for the second")
		second.Grant(2)
		delivered := a.succeeds().at
		c.require(a.held(), "the keys were delivered although one is not held")
		sleepUntil(delivered.Add(2 * time.Second))
		keeps := n.Requests("K")
		c.require(keeps[len(keeps)-1].At.Before(delivered.Add(500*time.Millisecond)), "the renewals go on after the delivery")
	}},
	{"several-keys:lost-while-waiting", func(c *trial) {
		n := c.connected(manual("K"))
		a := c.acquireAll(n, command{LeaseMS: 3000}, "a", "b")
		c.sent(n, a).Grant(1)
		second := c.sent(n, a)
		c.next(n, "K").Answer(wire.OpNotHeld)
		settle()
		second.Grant(2)
		// A client may instead start over.
		c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 2 })
		if a.done() {
			a.fails(adapter.Indeterminate, adapter.NotHeld)
		}
	}},
}

// keyAfterTheWait grants the first of two keys well after the call's wait, and returns the request for the second.
func (c *trial) keyAfterTheWait() (a *call, second *script.Request) {
	const wait = 2000
	n := c.connected()
	a = c.acquireAll(n, command{WaitMS: wait, LeaseMS: long}, "a", "b")
	first := c.sent(n, a)
	sleepUntil(first.At.Add(millis(wait + 500)))
	first.Grant(1)

	second = c.sent(n, a)
	c.require(second.Key == "b" && second.WaitTime() == 0, "want one attempt for the second key, got %v", second)
	return a, second
}

// lists requires the watch's next reply to list exactly these tokens.
func (a *call) lists(want ...uint64) {
	var got []uint64
	for _, h := range a.succeeds().Holders {
		got = append(got, h.Token)
	}
	a.p.c.require(slices.Equal(got, want), "the watch lists %v, want %v", got, want)
}

// acquireAll starts to acquire several keys, or skips the case if the client cannot.
func (c *trial) acquireAll(n *script.Node, cmd command, keys ...string) *call {
	cmd.Keys = keys
	cmd.WaitMS = cmp.Or(cmd.WaitMS, long)
	a := c.send("acquire_all", cmd)
	c.await("an acquire", func() bool { return a.done() || len(n.Requests("A")) > 0 })
	if a.done() {
		kind := a.reply().Error
		c.require(kind == adapter.Unimplemented, "the call ended with %q before any key was granted", kind)
		c.t.Skip("the client cannot acquire several keys")
	}
	return a
}
