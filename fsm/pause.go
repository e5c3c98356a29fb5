package fsm

import (
	"fmt"
	"time"
)

// MaxPause is the longest pause. Like the other limits, it is part of the persistent format.
const MaxPause = 30 * 24 * time.Hour

// pauseMargin is how much longer than the longest lease the pause after a loss lasts. A holder notices the end of its
// lease by its own clock, and then needs time to stop.
const pauseMargin = time.Minute

// PauseAfterLoss returns the pause that outlasts the grants that a recovery or a backup lacks. running is what was left
// of a pause in that data, which may protect the grants of an earlier loss.
func PauseAfterLoss(longestLease, running time.Duration) time.Duration {
	return max(longestLease+pauseMargin, running)
}

func validatePause(d time.Duration) error {
	if d < 0 || d > MaxPause || d%time.Millisecond != 0 {
		return fmt.Errorf("%w: invalid pause %s", ErrCorrupt, d)
	}
	return nil
}

// pause replaces the pause with one that lasts for d from now. 0 ends it.
func (t *Table) pause(d time.Duration) Outcome {
	t.state.pauseEnd = t.state.clock + d
	if d == 0 {
		t.state.pauseEnd = 0
	}
	return Outcome{Code: Paused, Deadline: t.state.pauseEnd}
}

// advanceClock moves the clock forward to stamp, and ends a pause whose deadline that reaches.
func (t *Table) advanceClock(stamp time.Duration) {
	s := &t.state
	s.clock = max(s.clock, stamp)
	if s.paused() && s.clock >= s.pauseEnd {
		t.state.pauseEnd = 0
	}
}

func (s *state) paused() bool { return s.pauseEnd != 0 }

// pauseLeft is rounded up to whole milliseconds, so that it is a valid length for another pause.
func (s *state) pauseLeft() time.Duration {
	left := max(s.pauseEnd-s.clock, 0)
	return (left + time.Millisecond - 1).Truncate(time.Millisecond)
}

// PauseEnd returns the cluster time before which a leader must grant nothing, or 0 if there is no pause.
func (t *Table) PauseEnd() time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.pauseEnd
}

// PauseLeft returns the time from the table's clock until PauseEnd, or 0 if there is no pause.
func (t *Table) PauseLeft() time.Duration {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.state.pauseLeft()
}

// PauseLeft is Table.PauseLeft for the view.
func (f *Frozen) PauseLeft() time.Duration { return f.state.pauseLeft() }

// WithoutPause returns a view of the same grants that has no pause, and thus needs no snapshot of version 4.
func (f *Frozen) WithoutPause() *Frozen {
	view := *f
	view.state.pauseEnd = 0
	return &view
}
