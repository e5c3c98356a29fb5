package renewals

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// Watch says what some grants have done between its creation and the last read of their Sample. Its lists are sorted by key.
type Watch struct {
	sample *Sample
	since  time.Duration
	before map[*Grant]Grant // as it was then
}

func (w *Watch) where(matches func(*Grant) bool) (found []*Grant) {
	for g := range w.before {
		if matches(g) {
			found = append(found, g)
		}
	}
	slices.SortFunc(found, func(a, b *Grant) int { return cmp.Compare(a.Key, b.Key) })
	return found
}

func (w *Watch) hasRenewed(g *Grant) bool { return g.renewedAt > w.before[g].renewedAt }

func (w *Watch) unrenewed(wanted state) []*Grant {
	return w.where(func(g *Grant) bool { return !w.hasRenewed(g) && g.state == wanted })
}

// Renewed returns the grants that have renewed, whatever became of them afterwards.
func (w *Watch) Renewed() []*Grant { return w.where(w.hasRenewed) }

// Released returns the grants that were released instead.
func (w *Watch) Released() []*Grant { return w.unrenewed(released) }

// Expired returns the grants that have expired instead.
func (w *Watch) Expired() []*Grant { return w.unrenewed(expired) }

// Pending returns the grants that have neither renewed nor ended.
func (w *Watch) Pending() []*Grant { return w.unrenewed(held) }

// Overdue returns the pending grants that have been due for MaxDelay of this watch.
func (w *Watch) Overdue() []*Grant {
	return slices.DeleteFunc(w.Pending(), func(g *Grant) bool { return w.sample.clock < max(g.due(), w.since)+MaxDelay })
}

// NearlyOver returns the pending grants whose lease is nearly over.
func (w *Watch) NearlyOver() []*Grant {
	return Select(w.Pending(), func(g *Grant) bool { return w.sample.clock >= g.nearlyOverAt() })
}

// Leeway returns how long the sample can go unread before NearlyOver may find a grant.
func (w *Watch) Leeway() time.Duration {
	shortest := MaxInterval
	for _, g := range w.Pending() {
		shortest = min(shortest, g.nearlyOverAt()-w.sample.clock)
	}
	return max(shortest, pollInterval)
}

// Expected returns the time until the last pending grant is due, in whole seconds.
func (w *Watch) Expected() time.Duration {
	longest := time.Second
	for _, g := range w.Pending() {
		longest = max(longest, g.due()-w.sample.clock)
	}
	return longest.Round(time.Second)
}

// Await reads the sample until no pending grant is worth waiting for, or the limit has passed.
func (w *Watch) Await(ctx context.Context, limit time.Duration) error {
	mayRenew := func(g *Grant) bool { return w.sample.clock < g.abandonedAt() }
	return w.sample.readWhile(ctx, limit, func() bool { return slices.ContainsFunc(w.Pending(), mayRenew) })
}
