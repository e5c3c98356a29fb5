//go:build linux

package conformance

import (
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

var outcomeCases = []testCase{
	{"close-session:reset-at-the-deadline", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k"})
		r := c.sent(n, a)
		a.fails(adapter.Indeterminate)
		c.await("the session to be closed", r.Session.Ended)
		c.require(r.Session.ResetByClient(), "the session was closed without a TCP reset")
		c.once(r)
	}},
	{"close-session:not-the-newer-one", func(c *trial) {
		old, current := c.connected(), c.node()
		unanswered := c.acquire(command{Key: "unanswered"})
		first := c.sent(old, unanswered)
		moved := c.acquire(command{Key: "moved", WaitMS: long})
		r := c.sent(old, moved)
		old.Set(follows(current))
		r.Move(current.Addr)
		second := c.sent(current, moved)
		unanswered.fails(adapter.Indeterminate)
		settle()
		c.require(!second.Session.Ended(), "the client closed a session that did not carry the acquire")
		c.await("the old session to be closed", first.Session.Ended)
		second.Grant(7)
		moved.granted(7)
		c.once(first)
	}},
	{"paused-client:timeout-stays-definitive", answerWhilePaused(wire.OpTimeout, adapter.Timeout)},
	{"paused-client:busy-stays-definitive", answerWhilePaused(wire.OpBusy, adapter.Busy)},
	{"late-grant:after-the-total-deadline", func(c *trial) { grantWhilePaused(c, command{Key: "k"}, transport) }},
	{"late-grant:after-the-lease", func(c *trial) {
		grantWhilePaused(c, command{Key: "k", WaitMS: long, LeaseMS: 1000}, time.Second)
	}},
	{"late-grant:delayed-in-flight", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long, LeaseMS: 1000})
		r := c.sent(n, a)
		sleepUntil(r.At.Add(1100 * time.Millisecond))
		r.Reply(r.Granted(newlines, 0))
		a.fails(adapter.Indeterminate)
		c.released(n, "k", newlines)
	}},
	{"no-resend:reset", noResend(func(r *script.Request) { r.Session.Reset() })},
	{"no-resend:truncated-grant", noResend(func(r *script.Request) {
		grant := script.Encode(r.Granted(7, 0))
		r.Session.Write(grant[:len(grant)-1])
		settle()
		r.Session.Reset()
	})},
	{"results:timeout", definitive(adapter.Timeout, func(r *script.Request) {
		sleepUntil(r.At.Add(r.WaitTime()))
		r.Answer(wire.OpTimeout)
	})},
	{"results:busy", definitive(adapter.Busy, func(r *script.Request) { r.Answer(wire.OpBusy) })},
	{"results:busy-names-the-limit", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k"})
		r := c.sent(n, a)
		r.Session.Write(script.Encode(wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Owner: wire.StandbyOwner, Text: []byte("a quota")}))
		r.Answer(wire.OpBusy)
		message := a.fails(adapter.Busy).Message
		c.require(strings.Contains(message, "a quota"), "the message %q lacks the reason of the notice", message)
	}},
	{"results:refused", definitive(adapter.Refused, func(r *script.Request) { r.Refuse(wire.CodeForbidden) })},
	{"results:unknown-refusal-code", definitive(adapter.Refused, func(r *script.Request) {
		raw := script.Encode(wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Owner: r.Owner})
		raw[1] = 200
		r.Session.Write(raw)
	})},
	{"cancel:confirmed", func(c *trial) {
		n := c.connected()
		other := c.acquire(command{Key: "other", WaitMS: long})
		otherRequest := c.sent(n, other)
		a, r := c.cancelled(n)
		r.Answer(wire.OpTimeout)
		a.fails(adapter.Cancelled)
		otherRequest.Grant(7)
		other.granted(7)
	}},
	{"cancel:grant-in-flight", func(c *trial) {
		n := c.connected()
		a, r := c.cancelled(n)
		r.Grant(newlines)
		a.fails(adapter.Cancelled, adapter.Indeterminate)
		c.released(n, "k", newlines)
	}},
	{"cancel:grant-after-the-result", func(c *trial) {
		n := c.connected()
		a, r := c.cancelled(n)
		a.fails(adapter.Cancelled, adapter.Indeterminate)
		r.Grant(newlines)
		c.released(n, "k", newlines)
	}},
}

// cancelled starts an acquire of "k", gives it up, and waits for its C.
func (c *trial) cancelled(n *script.Node) (*call, *script.Request) {
	a := c.acquire(command{Key: "k", WaitMS: long})
	r := c.sent(n, a)
	a.cancel()
	cancel := c.next(n, "C")
	c.require(cancel.Owner == r.Owner && cancel.Session == r.Session, "the cancel has another owner or session than its acquire")
	return a, r
}

// whilePaused runs answer while the adapter is stopped, and resumes it a second after the given time.
func (c *trial) whilePaused(until time.Time, answer func()) {
	c.pause()
	answer()
	sleepUntil(until.Add(time.Second))
	c.resume()
}

func answerWhilePaused(op wire.Op, want string) func(*trial) {
	return func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k"})
		r := c.sent(n, a)
		c.whilePaused(r.At.Add(transport), func() { r.Answer(op) })
		a.fails(want)
	}
}

// grantWhilePaused sends a grant in time that the client can deliver only after the given time.
func grantWhilePaused(c *trial, cmd command, late time.Duration) {
	n := c.connected()
	a := c.acquire(cmd)
	r := c.sent(n, a)
	c.whilePaused(r.At.Add(late), func() {
		n.Set(heldBy(r.Owner, newlines))
		r.Reply(r.Granted(newlines, 0))
	})
	a.fails(adapter.Indeterminate)
	c.released(n, "k", newlines)
	c.once(r)
}

// noResend ends the session of an acquire, while the node keeps accepting new ones.
func noResend(end func(*script.Request)) func(*trial) {
	return func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		end(r)
		c.await("the result", func() bool { return a.done() || len(n.Requests("A")) > 1 })
		c.once(r)
		a.fails(adapter.Indeterminate)
		c.hold(n, "next", long, 8)
		c.once(r)
	}
}

// definitive checks that an answer ends the call, even one that would wait through a failover.
func definitive(want string, answer func(*script.Request)) func(*trial) {
	return func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: 2000, Retry: true})
		r := c.sent(n, a)
		answer(r)
		a.fails(want)
		c.once(r)
		c.none(n, "KR", "a request for a lock that was never granted")
	}
}
