// Package latency provides a fixed-bucket histogram of durations for hot paths. Recording a value
// costs two atomic additions and does not allocate. Package admin exports the histograms to
// Prometheus, so the packages that record them need no metrics library.
package latency

import (
	"sync/atomic"
	"time"
)

// bounds are the inclusive upper bounds of the buckets. They range from an fsync on an NVMe disk
// to the longest wait the protocol allows. The alert thresholds in deploy/monitoring are among
// them, so that no alert depends on interpolation within a bucket.
var bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second,
	10 * time.Second, 30 * time.Second, time.Minute, 255 * time.Second,
	15 * time.Minute, time.Hour, 4 * time.Hour, 24 * time.Hour,
}

// Histogram counts durations. The zero value is ready, and it is safe for concurrent use.
type Histogram struct {
	counts [len(bounds) + 1]atomic.Uint64 // the last one counts values above all bounds
	// micros is the sum. In nanoseconds it would overflow within days if 100,000 acquires were
	// queued at all times.
	micros atomic.Uint64
}

// Observe records one duration. A negative one counts as zero.
func (h *Histogram) Observe(d time.Duration) {
	i := 0
	for i < len(bounds) && d > bounds[i] {
		i++
	}
	h.counts[i].Add(1)
	h.micros.Add((uint64(max(d, 0)) + 500) / 1000)
}

// ObserveSince records the time elapsed since start.
func (h *Histogram) ObserveSince(start time.Time) { h.Observe(time.Since(start)) }

// Snapshot copies the histogram. Its sum may lack values that are being recorded concurrently.
func (h *Histogram) Snapshot() Snapshot {
	s := Snapshot{micros: h.micros.Load()}
	for i := range h.counts {
		s.counts[i] = h.counts[i].Load()
	}
	return s
}

// Snapshot is the content of a Histogram at one time.
type Snapshot struct {
	counts [len(bounds) + 1]uint64
	micros uint64
}

// Count returns the number of recorded values.
func (s Snapshot) Count() (n uint64) {
	for _, c := range s.counts {
		n += c
	}
	return n
}

// Sum returns the sum of the recorded values in seconds.
func (s Snapshot) Sum() float64 { return float64(s.micros) / 1e6 }

// Buckets maps each upper bound, in seconds, to the number of values at or below it.
func (s Snapshot) Buckets() map[float64]uint64 {
	buckets := make(map[float64]uint64, len(bounds))
	var n uint64
	for i, bound := range bounds {
		n += s.counts[i]
		buckets[bound.Seconds()] = n
	}
	return buckets
}
