package renewals

import "time"

const (
	// maxJitter bounds the difference between gaps that count as equal. Below 12.5 s, the bound is 2 %.
	maxJitter = 250 * time.Millisecond
	// usualJitter is allowed to an official client however short its lease, because a busy machine causes that much.
	usualJitter = 100 * time.Millisecond
	// maxShift is how far a gap may be off without ending a schedule, as after a failover.
	maxShift = time.Second
	// certainMatches is more than a holder with random gaps reaches by chance.
	certainMatches = 3
)

// schedule finds out from the gaps between its renewals whether a holder renews on a timer.
type schedule struct {
	lastGap  time.Duration // 0 before the first renewal
	gaps     int
	interval time.Duration // 0 unless the holder is steady
	matches  int           // how many gaps have borne out the interval
	excused  int           // how many further gaps may be off
	strayed  bool          // an unexcused gap has differed from the usual interval by more than MaxDelay
}

// add takes the next gap. One gap is no schedule: it must equal the one before, or the usual interval of an official client.
func (s *schedule) add(gap, usual time.Duration) {
	equals := func(other time.Duration) bool {
		jitter := min(other/50, maxJitter)
		if other == usual {
			jitter = max(jitter, usualJitter)
		}
		return (gap - other).Abs() <= jitter
	}

	switch {
	case equals(s.interval):
		s.matches++
	case equals(usual):
		s.restart(usual, 1)
	case equals(s.lastGap):
		s.restart(gap, 1)
	case s.excused == 0 && (gap-s.interval).Abs() > maxShift:
		s.restart(0, 0)
	}

	if s.excused == 0 && (gap-usual).Abs() > MaxDelay {
		s.strayed = true
	}
	s.lastGap = gap
	s.gaps++
	s.excused = max(s.excused-1, 0)
}

func (s *schedule) restart(interval time.Duration, matches int) {
	s.interval = interval
	s.matches = matches
}

// Renews reports whether the grant has been seen renewing.
func (s *schedule) Renews() bool { return s.gaps > 0 }

// Steady reports whether the holder seems to renew at equal intervals. That is enough to wait for it, but is no proof.
func (s *schedule) Steady() bool { return s.matches > 0 }

// nearUsual reports whether the holder renews, and all its unexcused gaps were within MaxDelay of the usual interval.
func (s *schedule) nearUsual() bool { return s.Renews() && !s.strayed }

// Excuse keeps the schedule through a renewal that the cluster may have delayed. That changes two gaps if the holder's
// timer keeps its phase.
func (s *schedule) Excuse() { s.excused = 2 }
