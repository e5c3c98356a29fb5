//go:build linux

package conformance

import (
	"fmt"
	"strings"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// newlines is a token that consists of 0A bytes, and is too large for a float64.
const newlines = 0x0a0a0a0a0a0a0a0a

var frameCases = []testCase{
	{"framing:newlines-in-headers", func(c *trial) { framing(c, (*script.Session).Write) }},
	{"framing:one-byte-at-a-time", func(c *trial) { framing(c, (*script.Session).Trickle) }},
	{"framing:keys-are-opaque", func(c *trial) {
		n := c.connected()
		for i, key := range []string{" a\x00b\r ", "e\u0301/\U0001F512", strings.Repeat("é", 256)} {
			a, r := c.hold(n, key, long, 1<<64-1-uint64(i))
			c.require(r.Key == key, "the key on the wire is %q, want %q", r.Key, key)
			a.release(0).succeeds()
			c.require(len(n.Requests("R")) <= i+1, "a release was repeated although it was answered")
			c.released(n, key, 1<<64-1-uint64(i))
		}
	}},
	{"valid-text:rejected-before-sending", func(c *trial) {
		n := c.connected()
		for _, cmd := range []command{
			{Key: "a\nP12345678"}, {Key: "a\n"}, {Key: ""}, {Key: strings.Repeat("é", 257)},
			{Key: "k", Value: "a\nP12345678"}, {Key: "k", Value: strings.Repeat("é", 513)},
		} {
			a := c.acquire(cmd)
			c.await("the result", func() bool { c.none(n, "A", "invalid text was sent"); return a.done() })
			a.fails(adapter.Refused)
		}
		c.hold(n, "valid", long, 1)
	}},
	{"correlation:any-order", func(c *trial) {
		n := c.connected()
		var calls []*call
		var requests []*script.Request
		for i := range 8 {
			calls = append(calls, c.acquire(command{Key: fmt.Sprint("k", i), WaitMS: long}))
			requests = append(requests, c.sent(n, calls[i]))
		}
		batches := map[*script.Session][]wire.Reply{}
		for _, i := range []int{7, 2, 5, 0, 3, 6, 1, 4} {
			r := requests[i]
			batches[r.Session] = append(batches[r.Session], r.Granted(uint64(100+i), 0))
		}
		for s, replies := range batches {
			s.Send(replies...)
		}
		for i, a := range calls {
			a.granted(uint64(100 + i))
		}
	}},
	{"correlation:unknown-owner", func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		stray := r.Granted(666, 0)
		stray.Owner ^= 1 << 40
		r.Session.Send(stray, wire.Reply{Op: wire.OpTimeout, Owner: r.Owner ^ 1<<63}, r.Granted(7, 0))
		a.granted(7)
	}},
	{"invalid-reply:token-zero", invalidReply(func(grant []byte) []byte { clear(grant[9:17]); return grant })},
	{"invalid-reply:unknown-op", invalidReply(func(grant []byte) []byte { grant[0] = 'Z'; return grant })},
	{"invalid-reply:missing-newline", invalidReply(func(grant []byte) []byte { grant[len(grant)-1] = 'x'; return grant })},
	{"invalid-reply:wrong-op", invalidReply(func(grant []byte) []byte { grant[0] = 'K'; return append(grant[:9], '\n') })},
	{"invalid-reply:endless-address", invalidReply(func(grant []byte) []byte {
		grant[0] = 'M'
		return append(grant[:9], strings.Repeat("a", 600)...)
	})},
	{"owners:unique", func(c *trial) {
		n := c.connected()
		second := c.startAdapter()
		second.open(command{}, n)
		seen := map[uint64]bool{}
		for range 10 {
			for _, p := range []*process{c.process, second} {
				a := p.acquire(command{Key: "k"})
				r := c.sent(n, a)
				c.require(!seen[r.Owner], "owner %x was used twice", r.Owner)
				seen[r.Owner] = true
				r.Answer(wire.OpTimeout)
				a.fails(adapter.Timeout)
			}
		}
	}},
	{"owners:after-a-restore", func(c *trial) {
		n := c.connected()
		// The key is held under the original's next owner, and its clone waits for it while the leader fails.
		var original *script.Request
		c.rewind(func() {
			var a *call
			a, original = c.hold(n, "k", long, 666)
			a.release(0).succeeds()
		})
		n.Set(heldBy(original.Owner, 777))
		a, first, second := c.secondAttempt(n, long)
		c.next(n, "Q")
		settle()
		for _, r := range n.Requests("R") {
			c.require(r.Token != 777, "a restored process released the grant of its clone")
		}
		c.require(first.Owner != original.Owner && second.Owner != original.Owner, "a restored process repeated owner %x", original.Owner)
		second.Grant(778)
		a.granted(778)
	}},
}

// framing puts 0A into the header fields of both directions. Every node's cluster ID consists of 0A too.
func framing(c *trial, write func(*script.Session, []byte)) {
	n := c.connected(manual("R"))
	a := c.acquire(command{Key: "k", WaitMS: 10_000, LeaseMS: 10_000, Limit: 11})
	r := c.sent(n, a)
	grant := r.Granted(newlines, millis(0x0a))
	grant.Slot = 0x0a
	write(r.Session, script.Encode(grant))
	slot := a.granted(newlines).Slot
	c.require(slot == 0x0a, "the slot is %d, want 10", slot)
	release := a.release(0)
	r = c.next(n, "R")
	c.require(r.Token == newlines && r.Key == "k", "the release does not match the grant: %v", r)
	write(r.Session, script.Encode(wire.Reply{Op: wire.OpReleased, Owner: r.Owner}))
	release.succeeds()

	a = c.acquire(command{Key: "k", LeaseMS: 10_000})
	r = c.sent(n, a)
	write(r.Session, script.Encode(r.Granted(newlines+1, 0)))
	a.granted(newlines + 1)
}

// invalidReply answers an acquire with a corrupted grant.
func invalidReply(corrupt func(grant []byte) []byte) func(*trial) {
	return func(c *trial) {
		n := c.connected()
		a := c.acquire(command{Key: "k", WaitMS: long})
		r := c.sent(n, a)
		r.Session.Write(corrupt(script.Encode(r.Granted(7, 0))))
		a.fails(adapter.Indeterminate)
		c.await("the session to be closed", r.Session.Ended)
	}
}
