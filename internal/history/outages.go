package history

import (
	"sync/atomic"
	"time"
)

// All in milliseconds.
const (
	// minOutage is the 6.5 s that a job with the default lease survives, less some time to find the leader and renew.
	// A shorter outage is not recorded, so that a failover cannot replace a longer one before it has been scraped.
	minOutage = 6000
	// stallAllowance is for how long the cluster clock goes on after commits have stalled. See frontend.stallThreshold.
	stallAllowance = 1000
	// minStop exceeds what the delay between stamping and appending an entry can imitate on a healthy leader.
	minStop = 500
	// maxRun is for how long the cluster clock can run between two stops of one outage: until the next tick, and
	// into the stall of that tick.
	maxRun = 500 + stallAllowance
)

// Outage is a period in which grants were held, and renewals may not have been committed.
type Outage struct {
	Length time.Duration
	End    time.Time // by the leader's wall clock
}

// Outages finds the stops of the cluster clock in the log, and remembers the last outage that a job with the default
// lease may not have survived. It needs no Recorder, and the zero value is ready for use.
//
// Observe and Reset must be called from the goroutine that applies the log. Last is safe for concurrent use.
type Outages struct {
	last atomic.Pointer[Outage]

	steps stepDetector
	held  bool // the previous entry left grants in the table

	// In milliseconds.
	length       int64 // of the outage that a further stop would prolong; 0 if there is none
	ran, stopped int64 // what the cluster clock has done since length was last set
}

// Last returns the last outage, or the zero value if none is known.
func (o *Outages) Last() Outage {
	if last := o.last.Load(); last != nil {
		return *last
	}
	return Outage{}
}

// Reset must be called when a snapshot skips entries. The cluster may have been idle in between, which also stops its
// clock.
func (o *Outages) Reset() {
	o.steps = stepDetector{}
	o.held = false
}

// Observe takes an executed entry, with the cluster clock after it and whether the table then has grants.
func (o *Outages) Observe(e Entry, clock time.Duration, held bool) {
	idle := !o.held
	o.held = held

	passed := e.Appended.UnixMilli() - o.steps.wall
	ran := clock.Milliseconds() - o.steps.clock
	step := o.steps.observe(e, clock, idle)
	if idle {
		o.endOutage()
		return
	}

	o.ran += ran
	if o.ran > maxRun {
		o.endOutage()
	}

	// One stop can span many entries, because the leader goes on appending while lease expiry is paused.
	o.stopped += passed - step - ran
	if o.stopped >= minStop {
		o.addStop(e.Appended)
	}
}

// addStop begins or prolongs an outage with the stop that has been measured.
func (o *Outages) addStop(end time.Time) {
	if o.length == 0 {
		o.length = stallAllowance + o.stopped
	} else {
		o.length += o.ran + o.stopped
	}
	o.ran = 0
	o.stopped = 0

	if o.length > minOutage {
		o.last.Store(&Outage{Length: time.Duration(o.length) * time.Millisecond, End: end})
	}
}

func (o *Outages) endOutage() {
	o.length = 0
	o.ran = 0
	o.stopped = 0
}
