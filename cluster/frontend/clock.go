package frontend

import "time"

const (
	// stallStep is a step between two looks at the clock that means that the
	// process did not run: while grants exist the sequencer looks every
	// lookInterval.
	stallStep    = time.Second
	lookInterval = stallStep / 2
	// stallHold is how long the clock stands still after a stall, so that the
	// renewals that waited in the sockets are read before their leases end.
	stallHold = 250 * time.Millisecond
)

// leaderClock is the leader's view of the cluster clock: the Takeover's plus its own
// time since it took over, without the times at which it cannot know
// which renewals waited in its sockets. It never runs faster than real time:
// late is safe where early is not.
type leaderClock struct {
	cluster time.Duration // cluster time at last
	last    moment        // the latest look
	hold    time.Duration // the clock stands still until this monotonic time
	ahead   time.Duration // how much of the time to come has been counted already; may be negative
}

// start sets the clock to the cluster time that the Takeover's own Apply
// returned. at is read after that Apply, so the clock can only be behind.
func (c *leaderClock) start(base time.Duration, at moment) {
	*c = leaderClock{cluster: base, last: at}
}

// now moves the clock to a moment and returns cluster time. A stall, and stallHold
// after it, are taken off for good, and so is what monotonic time was too fast.
func (c *leaderClock) now(at moment) time.Duration {
	passed := at.mono - c.last.mono
	switch {
	case passed <= 0:
		return c.cluster
	case passed > stallStep:
		c.hold = at.mono + stallHold
	case at.mono > c.hold:
		// The two are not read at once: what one step has too much the next has too
		// little, and the sum counts.
		c.ahead = max(c.ahead+passed-(at.steady-c.last.steady), -inexact)
		step := min(passed, at.mono-c.hold)
		late := min(max(c.ahead, 0), step)
		c.ahead -= late
		c.cluster += step - late
	}
	c.last = at
	return c.cluster
}

// skip passes over a time in which nobody had a lease that it could matter to.
func (c *leaderClock) skip(at moment) {
	if at.mono > c.last.mono {
		c.last = at
	}
}

// at is the monotonic time at which the clock will show t, at the soonest.
func (c *leaderClock) at(t time.Duration) time.Duration {
	return max(c.last.mono, c.hold) + t - c.cluster
}
