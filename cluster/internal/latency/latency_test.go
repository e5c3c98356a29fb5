package latency

import (
	"testing"
	"time"
)

func TestBucketsAreCumulativeAndInclusive(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{-time.Second, time.Millisecond, time.Millisecond + 1, time.Hour} {
		h.Observe(d)
	}
	s := h.Snapshot()
	for bound, want := range map[float64]uint64{0.0001: 1, 0.0005: 1, 0.001: 2, 0.0025: 3, 255: 3} {
		if got := s.Buckets()[bound]; got != want {
			t.Errorf("%d values up to %v s, want %d", got, bound, want)
		}
	}
	if s.Count() != 4 || s.Sum() != 3600.002 {
		t.Errorf("count %d and sum %v, want 4 and 3600.002", s.Count(), s.Sum())
	}
}

func TestSumExceedsTheRangeOfADuration(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	var h Histogram
	for range 10 {
		h.Observe(century)
	}
	if got, want := h.Snapshot().Sum(), 10*century.Seconds(); got != want {
		t.Errorf("sum %v, want %v", got, want)
	}
}

func TestObserveDoesNotAllocate(t *testing.T) {
	var h Histogram
	if n := testing.AllocsPerRun(100, func() { h.ObserveSince(time.Now()) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkObserve(b *testing.B) {
	var h Histogram
	for b.Loop() {
		h.Observe(2 * time.Millisecond)
	}
}
