package renewals

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// Learn reads the sample until its present grants have shown whether they are steady. That takes one renewal by an
// official client, and two by another. The limit applies to each.
func (s *Sample) Learn(ctx context.Context, limit time.Duration) error {
	first := s.Unknown()
	if err := first.Await(ctx, limit); err != nil {
		return err
	}

	undecided := func(g *Grant) bool {
		// The first renewal may have been an extra one, but that is too rare to wait out a long lease's usual interval.
		gap := max(g.lastGap, min(g.usualInterval(), client.DefaultLease))
		return g.state == held && g.gaps == 1 && !g.Steady() && s.clock < g.renewedAt+gap+maxShift
	}
	return s.readWhile(ctx, limit, func() bool { return slices.ContainsFunc(first.Renewed(), undecided) })
}

// Observe reads the sample for some time.
func (s *Sample) Observe(ctx context.Context, d time.Duration) error {
	return s.readWhile(ctx, d, func() bool { return true })
}

// ExcuseAll keeps a fault that has delayed renewals from making their holders look unsteady.
func (s *Sample) ExcuseAll() {
	for _, g := range s.grants {
		g.Excuse()
	}
}

// noteSilence learns which clients do not renew a new default lease on time, whether they then renew it, release it or leave it
// to expire. The time under a leader on trial does not count, because that leader may be the cause.
func (s *Sample) noteSilence() {
	if s.OnTrial {
		s.trustedSince = s.clock
	}
	if s.silence == nil {
		s.silence = map[string]time.Duration{}
	}

	for _, g := range s.grants {
		silence := s.clock - max(g.renewedAt, s.trustedSince)
		if g.isNewDefault() && silence >= g.usualInterval()+MaxDelay {
			s.silence[g.client] = max(s.silence[g.client], silence)
		}
	}
}

// HasSilentClients reports whether any client is known not to renew a new default lease on time.
func (s *Sample) HasSilentClients() bool { return len(s.silence) > 0 }

// Confirm watches late grants after the leadership has moved, until one proves to have kept its schedule or none can.
// It returns those that have.
func (s *Sample) Confirm(ctx context.Context, late *Watch) ([]*Grant, error) {
	confirmed := func(g *Grant) bool {
		before := late.before[g]
		sameSchedule := before.Steady() && g.interval == before.interval
		return sameSchedule && g.matches > before.matches && g.matches >= certainMatches
	}
	undecided := func(g *Grant) bool {
		before := late.before[g]
		gaps := g.gaps - before.gaps
		mayRenew := g.state == held && s.clock < g.abandonedAt()
		mayBeConfirmed := before.Steady() && g.Steady() && gaps < 2*certainMatches
		mayBecomeSteady := !before.Steady() && !g.Steady() && gaps < 3 // two are excused
		return mayRenew && (mayBeConfirmed || mayBecomeSteady)
	}

	err := s.readWhile(ctx, 2*certainMatches*MaxInterval, func() bool {
		resumed := late.Renewed()
		return !slices.ContainsFunc(resumed, confirmed) && slices.ContainsFunc(resumed, undecided)
	})
	return late.where(confirmed), err
}

// isNewDefault reports a default lease that has not been seen renewing. The leader adds a millisecond to a gateway's lease.
func (g *Grant) isNewDefault() bool {
	return !g.Renews() && (g.Lease-client.DefaultLease).Abs() < rounding
}
