//go:build linux

package conformance

import (
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// outageLease is the lease of these cases, in milliseconds. Each outage lasts longer.
const outageLease = 3000

var outageCases = []testCase{
	{"renew-after-loss:until-the-function-ends", func(c *trial) {
		n := c.connected()
		a := c.lead(n, outageLease)
		c.loseInOutage(n, a)
		n.Announce(leader)
		for range 3 {
			keep := c.next(n, "K")
			c.require(keep.Token == 7 && keep.LeaseTime() == millis(outageLease), "the keep does not match the lock: %v", keep)
		}
		c.none(n, "R", "the key was released under a running function")
		a.finish(false)
		c.released(n, "k", 7)
	}},
	{"renew-after-loss:stays-lost", func(c *trial) {
		n := c.connected()
		a := c.lead(n, outageLease)
		c.loseInOutage(n, a)
		n.Announce(leader)
		c.next(n, "K")
		settle()
		c.elect(n, a.finish(false), 8)
	}},
	{"renew-after-loss:until-not-held", func(c *trial) {
		n := c.connected(manual("K"))
		c.loseInOutage(n, c.lead(n, outageLease))
		n.Announce(leader)
		c.next(n, "K").Answer(wire.OpNotHeld)
		// A keep may have been repeated before its reply arrived.
		for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			if keep := c.poll(n, "K"); keep != nil {
				keep.Answer(wire.OpNotHeld)
			}
		}
		time.Sleep(millis(outageLease))
		c.require(c.poll(n, "K") == nil, "the lock was renewed after an N")
	}},
	{"background-release:beyond-the-lease", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", outageLease, 7)
		n.Restart(leaderless)
		a.release(0).fails(adapter.Unavailable, adapter.Indeterminate)
		time.Sleep(transport + time.Second)
		n.Announce(leader)
		c.released(n, "k", 7)
	}},
	{"background-release:lost-lock", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", outageLease, 7)
		n.Restart(leaderless)
		c.requireLostAt(a, time.Now().Add(millis(outageLease)))
		a.release(0).fails(adapter.NotHeld)
		time.Sleep(transport + time.Second)
		n.Announce(leader)
		c.released(n, "k", 7)
	}},
	{"background-release:remaining-delay", func(c *trial) {
		n := c.connected()
		a, _ := c.hold(n, "k", long, 7)
		n.Restart(leaderless)
		a.release(60_000).fails(adapter.Unavailable, adapter.Indeterminate)
		n.Announce(leader)
		r := c.next(n, "R")
		c.require(r.DelayMS > 0 && r.DelayMS < 58_000, "want a release with the rest of the delay, got %v", r)
	}},
}

// loseInOutage leaves the node without a leader until the lock is lost and any keep from before has timed out.
func (c *trial) loseInOutage(n *script.Node, a *call) {
	c.outlastLease(n)
	a.awaitLoss()
}

// outlastLease is loseInOutage for a lock whose loss the adapter does not report.
func (c *trial) outlastLease(n *script.Node) {
	n.Restart(leaderless)
	time.Sleep(2 * millis(outageLease))
	c.skipKeeps(n)
}

// skipKeeps makes poll ignore the keeps that have arrived so far.
func (c *trial) skipKeeps(n *script.Node) {
	for c.poll(n, "K") != nil {
	}
}
