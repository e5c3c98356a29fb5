package health

import (
	"slices"
	"time"
)

// stallMemory is how long stalls add up.
const stallMemory = 10 * time.Second

// Stalls adds up the times for which a leader had a proposal pending and committed nothing.
type Stalls struct {
	current time.Duration
	past    []stall
}

type stall struct {
	length time.Duration
	ended  time.Time
}

// Extend adds to the current stall.
func (s *Stalls) Extend(d time.Duration) { s.current += d }

// End ends the current stall, if there is one.
func (s *Stalls) End(now time.Time) {
	s.past = slices.DeleteFunc(s.past, func(old stall) bool { return now.Sub(old.ended) > stallMemory })
	if s.current > 0 {
		s.past = append(s.past, stall{s.current, now})
		s.current = 0
	}
}

// Current returns the length of the current stall.
func (s *Stalls) Current() time.Duration { return s.current }

// Total returns the sum of the current stall and the recent ones that lasted at least shortest. It is 0 unless the
// leader is stalled now.
func (s *Stalls) Total(shortest time.Duration) (total time.Duration) {
	if s.current < 2*StallStep {
		return 0
	}
	for _, old := range s.past {
		if old.length >= shortest {
			total += old.length
		}
	}
	return total + s.current
}

// StallStep is how often a leader checks for a stall. It counts steps instead of time, so a pause of the whole process
// is one step.
const StallStep = 100 * time.Millisecond
