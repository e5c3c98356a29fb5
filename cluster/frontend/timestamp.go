package frontend

import (
	"sync"
	"time"
)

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

func (c *clocks) now() timestamp {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.mono()
	if age := before - c.last.mono; c.raw == nil || age < rawMaxAge && c.last != (timestamp{}) {
		return timestamp{before, c.last.raw + age}
	}
	for range readTries {
		c.last = timestamp{raw: c.raw(), mono: c.mono()}
		if c.last.mono-before < maxSkew/2 {
			break
		}
		before = c.last.mono
	}
	return c.last
}
