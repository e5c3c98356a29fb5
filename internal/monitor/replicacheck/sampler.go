package replicacheck

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

const (
	// Period is the time between the samples of a busy node. Releases must agree on it to have indexes in common.
	Period = time.Minute
	// keptSamples bounds how many periods a member may lag and still be compared.
	keptSamples = 4
	// idleChecks is how often in half a period the applied index must be found unchanged for an idle node's sample.
	idleChecks = 6
	// hashPause is roughly the time that hashing takes between two pauses. The Go runtime polls the network when a core
	// is idle and otherwise only every 10 ms, so on one core a hash without pauses would delay every commit.
	hashPause = 250 * time.Microsecond
)

// Sample is the hash of a lock table after one log entry.
type Sample struct {
	Index uint64    `json:"index"`
	Hash  uint64    `json:"hash,string"`
	Taken time.Time `json:"taken"` // by the node's own clock
}

// Sampler hashes a node's lock table in the background.
type Sampler struct {
	table  *fsm.Table
	period time.Duration

	lastPeriod time.Time        // the start of the period in which the last entry was appended; only Applied uses it
	hasView    atomic.Bool      // a view is in views, or is being hashed
	views      chan *fsm.Frozen // has room for that view

	mu      sync.Mutex
	samples []Sample // by ascending index
}

// NewSampler returns a sampler of table. A period of 0 selects the default.
func NewSampler(table *fsm.Table, period time.Duration) *Sampler {
	return &Sampler{table: table, period: cmp.Or(period, defaultPeriod()), views: make(chan *fsm.Frozen, 1)}
}

// Applied must be called after each entry and before the next, with the time at which the leader appended it. That time
// is the same on all nodes, so they all sample the first entry of each period. The cluster clock cannot serve for
// this, because a damaged one may stand still.
func (s *Sampler) Applied(appended time.Time) {
	period := appended.Truncate(s.period)
	if !period.Equal(s.lastPeriod) {
		s.lastPeriod = period
		s.freeze()
	}
}

// freeze hands a view of the table to Run, unless the previous view still exists. It never blocks.
func (s *Sampler) freeze() {
	if s.hasView.CompareAndSwap(false, true) {
		s.views <- s.table.Freeze()
	}
}

// Run hashes views until ctx ends. While no entry is applied, it samples the table every half period, because an idle
// node's memory can be damaged too.
func (s *Sampler) Run(ctx context.Context) {
	check := time.NewTicker(s.period / 2 / idleChecks)
	defer check.Stop()

	var lastIndex uint64
	var unchanged int // consecutive checks that found lastIndex
	for {
		select {
		case <-ctx.Done():
			return
		case view := <-s.views:
			s.hash(ctx, view)
		case <-check.C:
			index := s.table.AppliedIndex()
			if index != lastIndex {
				lastIndex = index
				unchanged = 0
				continue
			}

			unchanged++
			if unchanged%idleChecks == 0 && index > 0 { // tables without any entry agree, but that proves nothing
				s.freeze()
			}
		}
	}
}

// hash releases the view, and keeps its sample in place of an earlier one at that index.
func (s *Sampler) hash(ctx context.Context, view *fsm.Frozen) {
	sample := Sample{Index: view.Index(), Taken: time.Now()}
	sample.Hash = view.PacedHash(func() {
		if ctx.Err() == nil {
			time.Sleep(hashPause)
		}
	})
	view.Release()
	s.hasView.Store(false)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.samples = slices.DeleteFunc(s.samples, func(old Sample) bool { return old.Index >= sample.Index })
	s.samples = append(s.samples, sample)
	s.samples = s.samples[max(0, len(s.samples)-keptSamples):]
}

// Samples returns the latest samples, by ascending index.
func (s *Sampler) Samples() []Sample {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.samples)
}
