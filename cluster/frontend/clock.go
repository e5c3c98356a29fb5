package frontend

import "time"

const (
	// pauseThreshold is the gap between two clock readings above which the process is assumed to have
	// been paused. While grants exist, the sequencer reads the clock every clockInterval.
	pauseThreshold = time.Second
	clockInterval  = pauseThreshold / 2
	// pauseHold is how long the clock stays stopped after a process pause, so that renewals waiting in
	// socket buffers are read before their leases expire.
	pauseHold = 250 * time.Millisecond
)

// leaderClock is the leader's view of the cluster clock: the time of its Takeover entry plus the local
// time elapsed since. Process pauses are excluded, because the leader cannot know which renewals were
// waiting in its sockets during one. The clock never runs faster than real time: expiring a lease late
// is safe, expiring it early is not.
type leaderClock struct {
	cluster   time.Duration // cluster time at last
	last      timestamp     // the latest reading
	holdUntil time.Duration // the clock is stopped until this monotonic time
	ahead     time.Duration // monotonic time's gain on the raw clock, still to be deducted; may be negative
}

// start sets the clock to the cluster time that the Takeover's own Apply
// returned. at is read after that Apply, so the clock can only be behind.
func (c *leaderClock) start(base time.Duration, at timestamp) {
	*c = leaderClock{cluster: base, last: at}
}

// advance moves the clock forward to at and returns the cluster time. It permanently deducts process
// pauses, the pauseHold after each, and whatever the monotonic clock gained on the raw clock.
func (c *leaderClock) advance(at timestamp) time.Duration {
	passed := at.mono - c.last.mono
	switch {
	case passed <= 0:
		return c.cluster
	case passed > pauseThreshold:
		c.holdUntil = at.mono + pauseHold
	case at.mono > c.holdUntil:
		// The two clocks are not read atomically. An error in one step cancels out in the next, so only
		// the accumulated difference counts.
		c.ahead = max(c.ahead+passed-(at.raw-c.last.raw), -maxSkew)
		step := min(passed, at.mono-c.holdUntil)
		late := min(max(c.ahead, 0), step)
		c.ahead -= late
		c.cluster += step - late
	}
	c.last = at
	return c.cluster
}

// skip discards the time up to at. It is used while no lease exists that the time could affect.
func (c *leaderClock) skip(at timestamp) {
	if at.mono > c.last.mono {
		c.last = at
	}
}

// at returns the earliest monotonic time at which the clock can reach cluster time t.
func (c *leaderClock) at(t time.Duration) time.Duration {
	return max(c.last.mono, c.holdUntil) + t - c.cluster
}
