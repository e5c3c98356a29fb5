package frontend

import (
	"sync"
	"time"
)

// moment is a time by two clocks: Go's monotonic one, which timers go by, and one that
// nobody speeds up (see steadyClock). What must not be too long is measured by the slower.
type moment struct{ mono, steady time.Duration }

// since is the least time that has passed since an earlier moment.
func (m moment) since(earlier moment) time.Duration {
	return max(min(m.mono-earlier.mono, m.steady-earlier.steady), 0)
}

const (
	// inexact is how far the two times of a moment may be from each other: half of it as they are not read
	// at once, and less than half by what one clock may gain in steadyFor.
	inexact = time.Millisecond
	// steadyFor is how long a reading of the steady clock is gone on from. It takes a system
	// call, which at every look cost 3 % of the throughput.
	steadyFor = 4 * time.Millisecond
	// readTries bounds how often the clocks are read because too much came between: under a debugger it always does.
	readTries = 3
)

// clocks tells the moment, to any goroutine.
type clocks struct {
	birth  time.Time
	steady func() time.Duration // nil = there is none

	mu   sync.Mutex
	read moment // when it was read last; zero = never
}

// mono is plain monotonic time since birth.
func (c *clocks) mono() time.Duration { return time.Since(c.birth) }

func (c *clocks) now() moment {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.mono()
	if age := before - c.read.mono; c.steady == nil || age < steadyFor && c.read != (moment{}) {
		return moment{before, c.read.steady + age}
	}
	for range readTries {
		c.read = moment{steady: c.steady(), mono: c.mono()}
		if c.read.mono-before < inexact/2 {
			break
		}
		before = c.read.mono
	}
	return c.read
}
