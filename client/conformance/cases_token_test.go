//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/wire"
)

// tokenCases are about a renewal by a bare token.
var tokenCases = []testCase{
	{"own-lease:listed", func(c *trial) {
		c.renewsFor(time.Hour, wire.Holder{Token: 7, LeaseMS: 3_600_000}, wire.Holder{Token: 8, LeaseMS: 2000})
	}},
	{"own-lease:shorter-than-the-default", func(c *trial) { c.renewsFor(3*time.Second, wire.Holder{Token: 7, LeaseMS: 3000}) }},
	{"own-lease:not-listed", func(c *trial) { c.renewsFor(15*time.Second, wire.Holder{Token: 8, LeaseMS: 3_600_000}) }},
	{"own-lease:not-held", func(c *trial) {
		n := c.connected(manual("K"))
		a := c.send("renew_token", command{Key: "k", Token: 7})
		c.next(n, "W").Page(1, 0, 0)
		c.next(n, "K").Answer(wire.OpNotHeld)
		a.fails(adapter.NotHeld)
	}},
	{"own-lease:named", func(c *trial) {
		n := c.connected()
		c.send("renew_token", command{Key: "k", Token: 7, LeaseMS: 40_000}).succeeds()
		c.require(c.next(n, "K").LeaseTime() == 40*time.Second, "the keep lacks the caller's lease")
		c.none(n, "W", "the holders were listed although the caller named a lease")
	}},
}

// renewsFor requires that a renewal of token 7 without a lease has this length, if the leader lists these holders.
func (c *trial) renewsFor(want time.Duration, holders ...wire.Holder) {
	n := c.connected()
	a := c.send("renew_token", command{Key: "k", Token: 7})
	c.await("a request for the holders", func() bool { return a.done() || len(n.Requests("W")) > 0 })
	c.require(len(n.Requests("K")) == 0, "the keep was sent without a look at the holders")
	if a.done() {
		a.succeeds()
	}
	r := c.next(n, "W")
	c.require(r.Key == "k" && r.Token == 6 && r.WaitMS == 0, "want the holders from token 7 on, got %v", r)

	for i := range holders {
		holders[i].Owner = 1
		holders[i].Limit = 2
	}
	page, _ := wire.AppendPage(nil, holders)
	r.Reply(wire.Reply{Op: wire.OpPage, HoldersVersion: 1, Holders: uint32(len(holders)), Text: page})
	a.succeeds()

	keep := c.next(n, "K")
	c.require(keep.Token == 7 && keep.LeaseTime() == want, "want a keep for %v, got %v", want, keep)
}
