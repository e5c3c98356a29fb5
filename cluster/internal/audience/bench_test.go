package audience

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

// fleet is a set of clients, each with a session.
type fleet []Client

func newFleet(size int) fleet {
	f := make(fleet, size)
	for i := range f {
		f[i] = Identify("10.0.0.1:1", fmt.Sprint("worker-", i))
	}
	return f
}

func (f fleet) tracker() *Tracker { return &Tracker{Sessions: func() int64 { return int64(len(f)) }} }

func (f fleet) each(note func(Client, uint64)) {
	for _, c := range f {
		note(c, 1)
	}
}

func atFleetSizes(b *testing.B, name string, run func(*testing.B, fleet)) {
	for _, size := range []int{10_000, 100_000} {
		b.Run(fmt.Sprintf("%s/clients=%d", name, size), func(b *testing.B) { run(b, newFleet(size)) })
	}
}

func timeOf(f func()) time.Duration {
	start := time.Now()
	f()
	return time.Since(start)
}

func reportMedian(b *testing.B, times []time.Duration, unit string) {
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/2]), unit)
}

// contend calls note, as the sequencer does, while scan runs on another core. It reports the medians of the time of a
// scan, and of the longest call of note during one.
func (f fleet) contend(b *testing.B, note func(Client, uint64), scan func()) {
	var scans, waits []time.Duration
	for b.Loop() {
		f.each(note) // keeps the records current
		var done atomic.Bool
		go func() {
			scans = append(scans, timeOf(scan))
			done.Store(true)
		}()
		var longest time.Duration
		for i := 0; !done.Load(); i++ {
			longest = max(longest, timeOf(func() { note(f[i%len(f)], 1) }))
		}
		waits = append(waits, longest)
	}
	reportMedian(b, scans, "ns/op")
	reportMedian(b, waits, "wait-ns")
}

func BenchmarkStranded(b *testing.B) {
	atFleetSizes(b, "all", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.each(t.Redirected)
		time.Sleep(minReturn)
		f.contend(b, t.Redirected, func() {
			if n := len(t.Stranded(1)); n != sampleSize {
				b.Errorf("%d clients are reported", n)
			}
		})
	})
	atFleetSizes(b, "none", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.contend(b, t.Heard, func() { t.Stranded(1) })
	})
}

func BenchmarkLost(b *testing.B) {
	stranger := Stranded{1: time.Second}
	atFleetSizes(b, "serving", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.contend(b, t.Heard, func() { t.Lost(1, stranger, time.Now()) })
	})
	atFleetSizes(b, "deserted", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.contend(b, t.Closed, func() { t.Lost(1, stranger, time.Now()) })
	})
}

// BenchmarkHeard measures the usual call, and the longest one when old records are due to be pruned.
func BenchmarkHeard(b *testing.B) {
	atFleetSizes(b, "usual", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.each(t.Heard)
		for i := 0; b.Loop(); i++ {
			t.Heard(f[i%len(f)], 1)
		}
	})
	atFleetSizes(b, "pruning", func(b *testing.B, f fleet) {
		t := f.tracker()
		f.each(t.Heard)
		var longest time.Duration
		for b.Loop() {
			time.Sleep(maxReturn)
			for _, c := range f[:1000] {
				longest = max(longest, timeOf(func() { t.Heard(c, 1) }))
			}
		}
		b.ReportMetric(float64(longest), "ns/op")
	})
}
