package bench

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// maxLatency is the highest value that the histograms can record.
const maxLatency = 10 * time.Minute

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, maxLatency.Microseconds(), 3) }

// recorder counts the operations that complete between begin and end, regardless of when they started.
// A service whose acquires take longer than the run still gets credit for them.
type recorder struct {
	begin, end time.Time
	open       bool // open loop: acquires are due at fixed times
	step       time.Duration
	progress   func(Point)
	tallies    []*tally

	mu              sync.Mutex
	all             *hdrhistogram.Histogram // acquire latency in microseconds
	recent          *hdrhistogram.Histogram // the same, since the last point
	pairs           int64
	points          []Point
	last            int64 // pairs at the last point
	unfinishedCount int64
	cutOff          int64 // closed loop: the longest unfinished wait, in microseconds
	kinds           map[string]int
}

func newRecorder(cfg Config, now time.Time) *recorder {
	begin := now.Add(cfg.Warmup)
	return &recorder{
		begin: begin, end: begin.Add(cfg.Duration), open: cfg.Rate > 0,
		step: max(cfg.Duration/100, 100*time.Millisecond), progress: cfg.Progress,
		all: newHistogram(), recent: newHistogram(), kinds: map[string]int{},
	}
}

// now is time.Now at half the cost: it reads only the monotonic clock.
func (r *recorder) now() time.Time { return r.begin.Add(time.Since(r.begin)) }

func (r *recorder) measuring(now time.Time) bool { return !now.Before(r.begin) && now.Before(r.end) }

// tally buffers one worker's measurements. Workers would contend for a shared recorder, which would
// penalize the fastest service most.
type tally struct {
	r *recorder

	mu    sync.Mutex // acquired before recorder.mu
	pairs int64
	n     int
	times [32]uint32 // acquire latency in microseconds
}

// newTally must be called before watch.
func (r *recorder) newTally() *tally {
	t := &tally{r: r}
	r.tallies = append(r.tallies, t)
	return t
}

// locked counts a grant.
func (t *tally) locked(start, now time.Time) {
	if !now.Before(t.r.end) {
		t.r.unfinished(start)
		return
	}
	if t.r.measuring(now) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.times[t.n] = uint32(min(now.Sub(start), maxLatency).Microseconds())
		t.n++
		if t.n == len(t.times) {
			t.flush()
		}
	}
}

// unlocked counts a release.
func (t *tally) unlocked(now time.Time) {
	if t.r.measuring(now) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.pairs++
	}
}

// flush moves the tally's measurements to the recorder. The caller holds t.mu.
func (t *tally) flush() {
	r := t.r
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, us := range t.times[:t.n] {
		_ = r.all.RecordValue(int64(us))
		_ = r.recent.RecordValue(int64(us))
	}
	r.pairs += t.pairs
	t.n = 0
	t.pairs = 0
}

// collect flushes all tallies.
func (r *recorder) collect() {
	for _, t := range r.tallies {
		t.mu.Lock()
		t.flush()
		t.mu.Unlock()
	}
}

// unfinished records an acquire that was not granted by the end of the run. Its wait so far is a lower
// bound on its latency and goes into the histogram. In a closed loop every worker normally has one
// acquire in flight at the end, so such a wait is recorded only if it exceeds the maximum.
func (r *recorder) unfinished(start time.Time) {
	us := max(0, min(time.Since(start), r.end.Sub(start), maxLatency)).Microseconds()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.open {
		r.cutOff = max(r.cutOff, us)
		return
	}
	r.unfinishedCount++
	_ = r.all.RecordValue(us)
}

func (r *recorder) failed(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kinds[err.Error()]++
}

// watch appends a point to the time series at each step until the run ends.
func (r *recorder) watch(ctx context.Context) {
	timer := time.NewTimer(time.Until(r.begin))
	defer timer.Stop()
	before := r.begin
	for {
		select {
		case <-ctx.Done():
		case <-timer.C:
		}
		now := time.Now()
		if took := now.Sub(before); took > r.step/2 {
			p := r.point(now, took)
			if r.progress != nil {
				r.progress(p)
			}
			before = now
		}
		if ctx.Err() != nil {
			return
		}
		timer.Reset(r.step - now.Sub(r.begin)%r.step)
	}
}

func (r *recorder) point(now time.Time, took time.Duration) Point {
	r.collect()
	r.mu.Lock()
	defer r.mu.Unlock()
	p := Point{At: rounded(now.Sub(r.begin).Seconds(), 100), PerS: rounded(float64(r.pairs-r.last)/took.Seconds(), 10), Latency: latency(r.recent)}
	r.last = r.pairs
	r.recent.Reset()
	r.points = append(r.points, p)
	return p
}

// latency returns the percentiles of a histogram.
func latency(h *hdrhistogram.Histogram) Latency {
	ms := func(us int64) float64 { return float64(us) / 1000 }
	return Latency{
		P50: ms(h.ValueAtQuantile(50)), P99: ms(h.ValueAtQuantile(99)), P999: ms(h.ValueAtQuantile(99.9)), Max: ms(h.Max()),
	}
}

func rounded(v, parts float64) float64 { return math.Round(v*parts) / parts }

func (r *recorder) result() *Result {
	r.collect()
	if r.cutOff > r.all.Max() {
		_ = r.all.RecordValue(r.cutOff)
	}
	took := max(0, min(time.Since(r.begin), r.end.Sub(r.begin))).Seconds()
	res := &Result{Seconds: took, Pairs: r.pairs, Latency: latency(r.all), Series: r.points, Times: r.all, Kinds: r.kinds}
	if took > 0 {
		res.PerS = rounded(float64(r.pairs)/took, 10)
	}
	for _, n := range r.kinds {
		res.Errors += n
	}
	res.Unfinished = r.unfinishedCount
	return res
}
