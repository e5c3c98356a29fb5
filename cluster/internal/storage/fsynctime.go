package storage

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/latency"
)

// boltFsyncs is the number of fsyncs in a bbolt transaction: one for the data and one for the meta page.
const boltFsyncs = 2

// fsyncTimes records how long durable writes take.
type fsyncTimes struct {
	log, vote latency.Histogram
	latest    fsyncGauge
	perAppend int // the number of fsyncs in one append; 0 counts as 1
}

// FsyncLatency returns the durations of log appends and of term and vote writes since Open.
func (s *Store) FsyncLatency() (log, vote latency.Snapshot) {
	return s.guard.fsyncs.log.Snapshot(), s.guard.fsyncs.vote.Snapshot()
}

// LatestFsync returns how long the last fsync took, or the one in progress if that is longer. idle is how long the
// disk has not been written to.
func (s *Store) LatestFsync() (took, idle time.Duration) {
	g := &s.guard.fsyncs.latest
	g.mu.Lock()
	defer g.mu.Unlock()

	if len(g.writes) > 0 {
		return max(g.last, g.writes[0].perFsync()), 0
	}
	return g.last, time.Since(g.ended)
}

// fsyncGauge times the latest durable write.
type fsyncGauge struct {
	mu     sync.Mutex
	writes []timedWrite  // in progress, oldest first
	last   time.Duration // per fsync, of the write that ended last
	ended  time.Time     // when that write ended
}

// timedWrite is a write in progress. Exactly one call of end or discard finishes it.
type timedWrite struct {
	gauge  *fsyncGauge
	began  time.Time
	fsyncs int
}

// begin starts to time a write that consists of that many fsyncs.
func (g *fsyncGauge) begin(fsyncs int) timedWrite {
	w := timedWrite{gauge: g, began: time.Now(), fsyncs: max(fsyncs, 1)}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.writes = append(g.writes, w)
	return w
}

func (w timedWrite) perFsync() time.Duration { return time.Since(w.began) / time.Duration(w.fsyncs) }

// end records the write's duration.
func (w timedWrite) end() {
	g := w.gauge
	g.mu.Lock()
	g.last = w.perFsync()
	g.ended = time.Now()
	g.mu.Unlock()
	w.discard()
}

// discard ends a write without an fsync. Such a write says something about the disk only while it hangs.
func (w timedWrite) discard() {
	g := w.gauge
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(g.writes, w)
	g.writes = slices.Delete(g.writes, i, i+1)
}
