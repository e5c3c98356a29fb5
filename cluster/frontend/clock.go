package frontend

import (
	"cmp"
	"log/slog"
	"sync"
	"time"
)

const (
	// pauseThreshold is the gap between two clock readings above which the process is assumed to have
	// been paused. While grants exist, the sequencer reads the clock every clockInterval.
	pauseThreshold = time.Second
	clockInterval  = pauseThreshold / 2
	// pauseHold is how long the clock stays stopped after a process pause, so that renewals waiting in
	// socket buffers are read before their leases expire.
	pauseHold = 250 * time.Millisecond
	// stallThreshold is how much of the wait for one commit counts against leases. If none of it did, a dead
	// holder's lease would never end on a slow disk, where an entry is always in flight.
	stallThreshold = time.Second
)

// leaderClock is the leader's view of the cluster clock: the time of its Takeover entry plus the local
// time elapsed since. It excludes the time in which a punctual renewal could not be committed: process
// pauses, stalls of the log, and each reconnectPause. The clock never runs faster than real time: expiring
// a lease late is safe, expiring it early is not.
type leaderClock struct {
	cluster   time.Duration // cluster time at last
	last      timestamp     // the latest reading
	holdUntil time.Duration // the clock is stopped until this monotonic time
	ahead     time.Duration // monotonic time's gain on the raw clock, still to be deducted; may be negative
	stopAt    time.Duration // the clock stops at this monotonic time, unless an entry commits; 0 if none is due
}

// start sets the clock to the cluster time that the Takeover's own Apply
// returned. at is read after that Apply, so the clock can only be behind.
func (c *leaderClock) start(base time.Duration, at timestamp) {
	*c = leaderClock{cluster: base, last: at}
}

// advance moves the clock forward to at and returns the cluster time. It permanently deducts process
// pauses, the pauseHold after each, stalls, and whatever the monotonic clock gained on the raw clock.
func (c *leaderClock) advance(at timestamp) time.Duration {
	passed := at.mono - c.last.mono
	switch {
	case passed <= 0:
		return c.cluster
	case passed > pauseThreshold: // the process was paused, so none of this time counts
		c.hold(at.mono + pauseHold)
	case at.mono > c.holdUntil:
		// The two clocks are not read atomically. An error in one step cancels out in the next, so only
		// the accumulated difference counts.
		c.ahead = max(c.ahead+passed-(at.raw-c.last.raw), -maxSkew)

		// Count only the part of the interval that is after a hold and before a stall.
		from := max(c.last.mono, c.holdUntil)
		to := min(at.mono, cmp.Or(c.stopAt, never))
		step := max(to-from, 0)

		// Deduct the monotonic clock's gain. What exceeds this step is deducted from later ones.
		gain := min(max(c.ahead, 0), step)
		c.ahead -= gain
		c.cluster += step - gain
	default:
		c.cluster += time.Nanosecond // so that a renewal during a hold still changes the leaseVersion
	}

	c.last = at
	return c.cluster
}

// hold stops the clock from its latest reading until at least the given monotonic time.
func (c *leaderClock) hold(until time.Duration) { c.holdUntil = max(c.holdUntil, until) }

// awaitCommit makes the clock stop after stallThreshold, unless committed is called by then. A wait that has
// already begun goes on, because an entry that the log rejects renews no lease either.
func (c *leaderClock) awaitCommit() {
	if c.stopAt == 0 {
		c.stopAt = c.last.mono + stallThreshold
	}
}

// committed lets the clock run again from its latest reading.
func (c *leaderClock) committed() { c.stopAt = 0 }

// awaitsCommit reports whether an entry was proposed after the last commit.
func (c *leaderClock) awaitsCommit() bool { return c.stopAt != 0 }

// skip discards the time up to at. It is used while no lease exists that the time could affect.
func (c *leaderClock) skip(at timestamp) {
	if at.mono > c.last.mono {
		c.last = at
	}
}

// at returns the earliest monotonic time at which the clock can reach cluster time t, or never if that
// needs a commit.
func (c *leaderClock) at(t time.Duration) time.Duration {
	at := max(c.last.mono, c.holdUntil) + t - c.cluster
	stopsFirst := c.awaitsCommit() && t > c.cluster && at > c.stopAt
	if stopsFirst {
		return never
	}
	return at
}

// timestamp is one instant read from two clocks: Go's monotonic clock, which timers use, and
// CLOCK_MONOTONIC_RAW, which NTP cannot speed up (see rawClock). A duration that must not be
// overestimated is measured by the slower of the two.
type timestamp struct{ mono, raw time.Duration }

// since returns a lower bound of the time elapsed since an earlier timestamp.
func (t timestamp) since(earlier timestamp) time.Duration {
	return max(min(t.mono-earlier.mono, t.raw-earlier.raw), 0)
}

const (
	// maxSkew bounds the error between the two readings of a timestamp. Half of it allows for the clocks
	// not being read atomically, and the rest for what one clock can gain in rawMaxAge.
	maxSkew = time.Millisecond
	// rawMaxAge is how long a reading of the raw clock is extrapolated from. Reading it takes a system
	// call, which measurably lowers throughput if it is made for every timestamp.
	rawMaxAge = 4 * time.Millisecond
	// readTries limits the attempts to read both clocks close enough together. Under a debugger every
	// attempt fails.
	readTries = 3
)

// clocks produces timestamps. It is safe for concurrent use.
type clocks struct {
	start time.Time
	raw   func() time.Duration // nil if there is no raw clock

	mu   sync.Mutex
	last timestamp // the latest reading of both clocks; zero before the first
}

// mono returns Go's monotonic time since start.
func (c *clocks) mono() time.Duration { return time.Since(c.start) }

// now reads the monotonic clock, and extrapolates the raw clock from its latest reading if that is recent.
func (c *clocks) now() timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()

	before := c.mono()
	age := before - c.last.mono
	recent := age < rawMaxAge && c.last != (timestamp{})
	if c.raw == nil || recent {
		return timestamp{before, c.last.raw + age}
	}

	// Read the raw clock between two readings of the monotonic one. If those are far apart, the thread was interrupted.
	for range readTries {
		c.last = timestamp{raw: c.raw(), mono: c.mono()}
		if c.last.mono-before < maxSkew/2 {
			break
		}
		before = c.last.mono
	}
	return c.last
}

// withFallback returns a raw clock that cannot fail, or nil if read is nil. After the first error it
// logs a warning and continues from the last reading on Go's monotonic clock, so that leases still
// expire. The result is not safe for concurrent use.
func withFallback(read func() (time.Duration, error), log *slog.Logger) func() time.Duration {
	if read == nil {
		return nil
	}

	last := time.Duration(0)
	at := time.Now()
	failed := false
	return func() time.Duration {
		if !failed {
			now, err := read()
			if err == nil {
				last = now
				at = time.Now()
				return now
			}
			failed = true
			log.Warn("cannot read CLOCK_MONOTONIC_RAW, falling back to Go's monotonic clock: leases run fast "+
				"while a time service speeds that clock up; allow clock_gettime in the seccomp profile", "err", err)
		}
		return last + time.Since(at)
	}
}
