//go:build linux

package conformance

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/client/internal/script"
	"github.com/holdfast-lock/holdfast/wire"
)

// stuckKey is a key that no warning contains by accident.
const stuckKey = "nightly-report"

// jobCases are about a function that runs on after it was told to stop.
var jobCases = []testCase{
	{"warn-after-loss:until-the-function-ends", func(c *trial) {
		n := c.connected()
		a := c.leadStuck(n)
		n.Restart(leaderless)
		a.awaitLoss()
		time.Sleep(millis(outageLease) / 3) // the signal may precede the lease deadline
		n.Announce(leader)
		c.await("warning 1", func() bool { return len(c.warnings()) >= 1 })
		for _, want := range []string{stuckKey, "holdfast break"} {
			c.require(strings.Contains(c.warnings()[0], want), "the warning lacks %q", want)
		}
		a.finish(false)
		c.released(n, stuckKey, 7)
		c.noMoreWarnings()
	}},
	{"warn-after-loss:repeated-after-a-close", func(c *trial) {
		a := c.leadStuck(c.connected())
		closing := c.closeUnder(a)
		c.await("warning 1", func() bool { return len(c.warnings()) >= 1 })
		c.require(time.Since(closing.started) > millis(outageLease)*9/10, "the function was not given a lease to end")
		c.await("warning 2", func() bool { return len(c.warnings()) >= 2 })
		c.require(time.Since(closing.started) > 2*millis(outageLease)*9/10, "the warning was repeated within a lease")
	}},
	{"warn-after-loss:not-after-not-held", func(c *trial) {
		n := c.connected(manual("K"))
		a := c.leadStuck(n)
		c.denyKeepsUntil(n, "the loss signal", func() bool { return !a.lostAt().IsZero() })
		end := time.Now().Add(millis(outageLease) + time.Second)
		c.denyKeepsUntil(n, "a lease to pass", func() bool { return time.Now().After(end) })
		c.require(len(c.warnings()) == 0, "the client warned about a grant that has ended")
	}},
	{"renew-after-close:until-the-function-ends", func(c *trial) {
		n := c.connected()
		a := c.lead(n, outageLease)
		c.closeUnder(a)
		c.renewedAfter(n, time.Now().Add(millis(outageLease)))
		c.none(n, "R", "the key was released under a running function")
		a.finish(false).fails(adapter.Closed)
		c.released(n, "k", 7)
	}},
	{"renew-after-close:at-a-new-leader", func(c *trial) {
		old := c.node()
		next := c.node(follows(old))
		c.open(command{ReleaseOnClose: true}, old, next)
		a := c.lead(old, outageLease)
		c.closeUnder(a)
		next.Restart(leaderless)
		old.Restart(leaderless)
		time.Sleep(millis(outageLease))
		next.Announce(leader)
		c.renewedAfter(next, time.Now())
		a.finish(false).fails(adapter.Closed)
		c.released(next, "k", 7)
		c.disconnected(old)
		c.disconnected(next)
	}},
	{"renew-after-close:already-lost", func(c *trial) {
		n := c.connected()
		a := c.lead(n, outageLease)
		c.loseInOutage(n, a)
		c.closeUnder(a)
		n.Announce(leader)
		c.renewedAfter(n, time.Now())
		a.finish(false).fails(adapter.Closed)
		c.released(n, "k", 7)
	}},
	{"renew-after-close:until-not-held", func(c *trial) {
		n := c.connected()
		c.closeUnder(c.lead(n, outageLease))
		n.Restart(manual("K"))
		c.renewedAfter(n, time.Now()).Answer(wire.OpNotHeld)
		c.denyKeepsUntil(n, "the sessions to end", func() bool { return !hasSession(n) })
	}},
	{"renew-after-close:not-for-a-handle", func(c *trial) {
		n := c.connected()
		c.hold(n, "handle", outageLease, 6)
		c.closeUnder(c.lead(n, outageLease))
		first := c.renewedAfter(n, time.Now().Add(time.Second)) // a keep from before the close has arrived by then
		c.renewedAfter(n, first.At.Add(millis(outageLease)/2))
		for _, keep := range n.Requests("K") {
			c.require(keep.Token == 7 || keep.At.Before(first.At), "a handle was renewed after the close: %v", keep)
		}
	}},
}

// leadStuck starts a campaign for stuckKey, and elects it with token 7.
func (c *trial) leadStuck(n *script.Node) *call {
	a := c.send("campaign", command{Key: stuckKey, LeaseMS: outageLease})
	c.elect(n, a, 7)
	return a
}

// closeUnder closes the client while the function of a campaign runs, and returns the finished close.
func (c *trial) closeUnder(campaign *call) *call {
	closing := c.send("close", command{})
	closing.optional().succeeds()
	campaign.awaitLoss()
	return closing
}

// renewedAfter waits for a keep of token 7 that arrives after the given time.
func (c *trial) renewedAfter(n *script.Node, after time.Time) (keep *script.Request) {
	c.await("a keep", func() bool {
		keep = c.poll(n, "K")
		return keep != nil && keep.Token == 7 && keep.At.After(after)
	})
	return keep
}

// denyKeepsUntil answers every keep with N, because a keep may be repeated before its reply arrives.
func (c *trial) denyKeepsUntil(n *script.Node, what string, done func() bool) {
	c.await(what, func() bool {
		if keep := c.poll(n, "K"); keep != nil {
			keep.Answer(wire.OpNotHeld)
		}
		return done()
	})
}

func hasSession(n *script.Node) bool {
	return slices.ContainsFunc(n.Sessions(), func(s *script.Session) bool { return !s.Ended() })
}

// disconnected waits until all of the node's sessions have ended.
func (c *trial) disconnected(n *script.Node) {
	c.await("the sessions to end", func() bool { return !hasSession(n) })
}

// warnings returns the lines that report a lost lock as still renewed.
func (c *trial) warnings() []string { return c.logged("still renewed") }

// logged returns the complete lines on the adapter's stderr that contain text.
func (c *trial) logged(text string) (lines []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for line := range strings.Lines(c.stderr.String()) {
		if strings.Contains(line, text) && strings.HasSuffix(line, "\n") {
			lines = append(lines, line)
		}
	}
	return lines
}

// noMoreWarnings requires silence for longer than the interval between the first two warnings.
func (c *trial) noMoreWarnings() {
	settle()
	before := len(c.warnings())
	time.Sleep(2*millis(outageLease) + time.Second)
	c.require(len(c.warnings()) == before, "the warnings went on after the function had ended")
}
