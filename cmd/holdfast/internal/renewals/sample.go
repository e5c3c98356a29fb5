// Package renewals watches from the admin API whether the holders of locks renew them.
//
// A renewal shows as a later deadline in /v1/locks, in every release and whatever is between a client and the leader.
// All times are on the cluster clock, which stands still without a leader.
package renewals

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// DrillPrefix starts the keys of a drill, which are never sampled.
const DrillPrefix = "drill/"

const (
	pollInterval = 250 * time.Millisecond
	// electionTime is how long a wait does without a leader.
	electionTime = 10 * time.Second

	// Each page can cost the leader a scan of its lock table.
	maxPages = 4
	pageRows = 500
)

// Sample follows the grants of a cluster, or some of them if there are many. Set Admin before the first call.
type Sample struct {
	Admin *adminclient.Client
	// OnTrial says that the leader may be keeping holders from renewing.
	OnTrial bool

	// As of the last read:
	Leader  string
	Partial bool // there are more grants

	clock    time.Duration
	grants   map[string]*Grant // by token
	programs map[string]*program
	readTime time.Duration // how long the last read took
	longest  *Grant        // of all that were listed

	// See noteSilence.
	silence      map[string]time.Duration // the longest, by client
	trustedSince time.Duration
}

// Read updates the sample from the leader. It retries until the limit, because an election may be in progress.
func (s *Sample) Read(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %v", limit))
	defer cancel()
	for {
		began := time.Now()
		pages, err := s.readPages(ctx)
		if err == nil {
			s.readTime = time.Since(began)
			s.update(pages)
			return nil
		}
		if errors.Is(err, adminclient.ErrRefused) || !sleep.For(ctx, pollInterval/2) {
			return fmt.Errorf("read the leader's locks: %w", err)
		}
	}
}

// Next is Read after a pause, which is longer if a read keeps the leader busy.
func (s *Sample) Next(ctx context.Context, limit time.Duration) error {
	pause := min(max(pollInterval, s.readTime), 2*pollInterval)
	if !sleep.For(ctx, pause) {
		return ctx.Err()
	}
	return s.Read(ctx, limit)
}

// readWhile reads the sample until the condition is false, or the limit has passed.
func (s *Sample) readWhile(ctx context.Context, limit time.Duration, condition func() bool) error {
	end := time.Now().Add(limit)
	for time.Now().Before(end) && condition() {
		if err := s.Next(ctx, electionTime); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sample) readPages(ctx context.Context) (pages []adminapi.LockList, err error) {
	query := adminclient.Query{Limit: pageRows}
	for range maxPages {
		page, err := s.Admin.Locks(ctx, query)
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
		if page.Stale || page.Node != pages[0].Node {
			return nil, adminclient.Errorf(adminclient.ErrUnavailable, "no leader answers")
		}
		if !page.Truncated {
			break
		}

		query.After = page.Locks[len(page.Locks)-1].Key
		restFits := page.Total-len(page.Locks) <= (maxPages-len(pages))*pageRows
		if !restFits {
			query.After = endOfGroup(page.Locks)
		}
	}
	return pages, nil
}

// endOfGroup returns the key after which the next page starts. If a page ends among keys like "billing/1", it skips the
// rest of them, so that one application with many locks does not hide the others.
func endOfGroup(page []adminapi.Lock) string {
	last := page[len(page)-1].Key
	end := strings.LastIndexAny(commonPrefix(page[len(page)/2].Key, last), "/:.-_") + 1
	if end == 0 || end+utf8.UTFMax > fsm.MaxKeyLen {
		return last
	}
	return last[:end] + string(utf8.MaxRune)
}

func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

func (s *Sample) update(pages []adminapi.LockList) {
	listed := 0
	current := map[string]*Grant{}
	for _, page := range pages {
		listed += len(page.Locks)
		clock := millis(page.ClusterClockMS)
		for _, lock := range page.Locks {
			if lock.Released || strings.HasPrefix(lock.Key, DrillPrefix) {
				continue
			}

			g := s.observe(lock, clock)
			current[lock.Token] = g
			if s.longest == nil || g.Lease > s.longest.Lease {
				s.longest = g
			}
		}
	}
	s.Leader = pages[0].Node
	s.Partial = listed < pages[0].Total
	s.clock = millis(pages[0].ClusterClockMS) // the earliest, so that no grant looks later than it is

	latest := millis(pages[len(pages)-1].ClusterClockMS) + rounding
	for token, g := range s.grants {
		switch {
		case current[token] != nil:
		case latest >= g.deadline():
			g.state = expired
		case s.Partial:
			g.state = unlisted
		default:
			g.state = released
		}
	}
	s.grants = current
	s.noteSilence()
}

// LeaseAbove returns a grant that was listed with a lease above the limit, or nil.
func (s *Sample) LeaseAbove(limit time.Duration) *Grant {
	if s.longest == nil || s.longest.Lease <= limit+rounding {
		return nil
	}
	return s.longest
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// Unknown returns a watch of the grants that have not been seen renewing, but still may be.
func (s *Sample) Unknown() *Watch {
	return s.watch(func(g *Grant) bool { return !g.Renews() && s.clock < g.abandonedAt() })
}

// HasSchedule reports whether the grant's next renewal can be predicted. That includes a new grant with the default lease,
// whose job must be protected before its first renewal too.
func (s *Sample) HasSchedule(g *Grant) bool {
	likelyJob := g.isNewDefault() && s.silence[g.client] == 0
	return likelyJob || g.nearlySteady() || (g.Steady() && g.interval <= MaxInterval)
}

// Due returns a watch of the grants that should renew within the given time, or should have by now.
func (s *Sample) Due(within time.Duration) *Watch {
	return s.watch(func(g *Grant) bool {
		return s.HasSchedule(g) && g.renewedAt+g.usualInterval() <= s.clock+within
	})
}

// Punctual returns the grants that have a schedule, and are not overdue.
func (s *Sample) Punctual() []*Grant { return s.watch(s.isPunctual).Pending() }

func (s *Sample) isPunctual(g *Grant) bool { return s.HasSchedule(g) && s.clock < g.due()+MaxDelay }

// Unsteady returns the grants that may renew at any time.
func (s *Sample) Unsteady() []*Grant {
	return s.watch(func(g *Grant) bool {
		renewsLate := g.isNewDefault() && s.silence[g.client] < g.maxSilence()
		mayRenew := g.Renews() || renewsLate
		hasTime := s.clock < g.nearlyOverAt()
		renewedRecently := g.Renews() && s.clock < g.abandonedAt() // a work item may take most of the lease
		return mayRenew && !s.isPunctual(g) && (hasTime || renewedRecently)
	}).Pending()
}

func (s *Sample) watch(selects func(*Grant) bool) *Watch {
	var selected []*Grant
	for _, g := range s.grants {
		if selects(g) {
			selected = append(selected, g)
		}
	}
	return s.Watch(selected)
}

// Watch returns a watch for the next renewal of each of these grants.
func (s *Sample) Watch(grants []*Grant) *Watch {
	w := &Watch{sample: s, since: s.clock, before: map[*Grant]Grant{}}
	for _, g := range grants {
		if g.state == held {
			w.before[g] = *g
		}
	}
	return w
}
