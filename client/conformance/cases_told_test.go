//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
)

// toldCases are about a lock that its caller has to release, in an outage that outlasts the lease.
var toldCases = []testCase{
	{"renew-until-told:until-the-release", func(c *trial) {
		n := c.connected()
		a := c.holdUnwatched(n, command{})
		c.require(a.held(), "the lock is not held") // a check that finds no loss tells nothing
		c.outlastLease(n)
		n.Announce(leader)
		c.renewedAfter(n, time.Now().Add(millis(outageLease)))
		c.require(len(c.warnings()) > 0, "the client did not warn that the lost lock is still renewed")
		c.none(n, "R", "the key was released under running work")
		a.release(0).fails(adapter.NotHeld)
		c.released(n, "k", 7)
		settle()
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:without-a-reference", func(c *trial) {
		n := c.connected()
		c.holdUnwatched(n, command{Forget: true})
		c.outlastLease(n)
		n.Announce(leader)
		c.renewedAfter(n, time.Now().Add(millis(outageLease)))
	}},
	{"renew-until-told:until-a-check", func(c *trial) {
		n := c.connected()
		a := c.holdUnwatched(n, command{})
		c.outlastLease(n)
		c.require(!a.held(), "the lock counts as held after its lease deadline")
		settle()
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:several-keys", func(c *trial) {
		n := c.connected()
		a := c.acquireAll(n, command{LeaseMS: outageLease, Unwatched: true}, "a", "b")
		c.sent(n, a).Grant(7)
		c.sent(n, a).Grant(8)
		a.succeeds()
		c.outlastLease(n)
		n.Announce(leader)

		renewed := map[uint64]bool{}
		c.await("a keep of each key", func() bool {
			if keep := c.poll(n, "K"); keep != nil {
				renewed[keep.Token] = true
			}
			return renewed[7] && renewed[8]
		})
		c.require(!a.held(), "a lost lock counts as held again")
		settle()
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:until-the-close", func(c *trial) {
		n := c.connected()
		c.holdUnwatched(n, command{})
		c.outlastLease(n)
		c.send("close", command{}).optional().succeeds()
		c.noMoreKeeps(n)
		c.none(n, "R", "the key was released under running work")
	}},
	{"renew-until-told:until-the-maximum-hold", func(c *trial) {
		n := c.connected()
		c.holdUnwatched(n, command{AtMostMS: outageLease * 3 / 2})
		c.outlastLease(n)
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:not-without-renewal", func(c *trial) {
		n := c.connected()
		c.holdUnwatched(n, command{NoRenew: true})
		c.outlastLease(n)
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:not-with-a-signal", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", outageLease, 7)
		c.loseInOutage(n, a)
		c.noMoreKeeps(n)
	}},
	{"renew-until-told:despite-a-hook", func(c *trial) {
		n := c.node()
		c.open(command{Hooks: true}, n)
		c.holdUnwatched(n, command{})
		c.outlastLease(n)
		n.Announce(leader)
		c.renewedAfter(n, time.Now().Add(millis(outageLease)))
	}},
}

// holdUnwatched acquires "k" with token 7, for a program that does not ask to be told of a loss.
func (c *trial) holdUnwatched(n *script.Node, cmd command) *call {
	cmd.Key = "k"
	cmd.WaitMS = long
	cmd.LeaseMS = outageLease
	cmd.Unwatched = true

	a := c.acquire(cmd)
	c.sent(n, a).Grant(7)
	a.granted(7)
	return a
}

// noMoreKeeps ends an outage, if there is one, and requires that no keep follows for a lease.
func (c *trial) noMoreKeeps(n *script.Node) {
	c.skipKeeps(n)
	n.Announce(leader)
	time.Sleep(millis(outageLease))
	c.require(c.poll(n, "K") == nil, "a lost lock was renewed although its program may have dropped it")
}
