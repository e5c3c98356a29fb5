package bench

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// longest is the highest time the histograms tell from others.
const longest = 10 * time.Minute

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, longest.Microseconds(), 3) }

// recorder counts what happens between begin and end, whenever it began: a service
// whose locks take longer than that is still given credit for them.
type recorder struct {
	begin, end time.Time
	open       bool // locks are due at fixed times
	step       time.Duration
	progress   func(Point)
	tallies    []*tally

	mu     sync.Mutex
	all    *hdrhistogram.Histogram // microseconds from the start to the grant
	recent *hdrhistogram.Histogram // the same since the last point
	pairs  int64
	points []Point
	last   int64 // pairs at the last point
	undone int64
	cutOff int64 // without a rate: the longest of the unfinished, in microseconds
	kinds  map[string]int
}

func newRecorder(cfg Config, now time.Time) *recorder {
	begin := now.Add(cfg.Warmup)
	return &recorder{
		begin: begin, end: begin.Add(cfg.Duration), open: cfg.Rate > 0,
		step: max(cfg.Duration/100, 100*time.Millisecond), progress: cfg.Progress,
		all: newHistogram(), recent: newHistogram(), kinds: map[string]int{},
	}
}

// now is time.Now for half the price: it reads the monotonic clock alone.
func (r *recorder) now() time.Time { return r.begin.Add(time.Since(r.begin)) }

func (r *recorder) measuring(now time.Time) bool { return !now.Before(r.begin) && now.Before(r.end) }

// tally is what one worker has counted lately. Were all to count in one place, they would wait
// for each other there, and most with the fastest service.
type tally struct {
	r *recorder

	mu    sync.Mutex // before recorder.mu
	pairs int64
	n     int
	times [32]uint32 // microseconds from the start to the grant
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
		t.times[t.n] = uint32(min(now.Sub(start), longest).Microseconds())
		if t.n++; t.n == len(t.times) {
			t.handIn()
		}
	}
}

// unlocked counts a lock that was given back.
func (t *tally) unlocked(now time.Time) {
	if t.r.measuring(now) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.pairs++
	}
}

// handIn empties the tally into the recorder. Needs t.mu.
func (t *tally) handIn() {
	r := t.r
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, us := range t.times[:t.n] {
		_ = r.all.RecordValue(int64(us))
		_ = r.recent.RecordValue(int64(us))
	}
	r.pairs += t.pairs
	t.n, t.pairs = 0, 0
}

// collect empties all tallies.
func (r *recorder) collect() {
	for _, t := range r.tallies {
		t.mu.Lock()
		t.handIn()
		t.mu.Unlock()
	}
}

// unfinished counts a lock that was not had by the end. It enters the times with what it had
// waited until then, for it took at least that long. Without a rate every worker has one under
// way at the end, as ever: there only a longer wait than any before says something.
func (r *recorder) unfinished(start time.Time) {
	us := max(0, min(time.Since(start), r.end.Sub(start), longest)).Microseconds()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.open {
		r.cutOff = max(r.cutOff, us)
		return
	}
	r.undone++
	_ = r.all.RecordValue(us)
}

func (r *recorder) failed(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kinds[err.Error()]++
}

// watch closes a point of the series at each step until the end.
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

// latency sums a histogram up.
func latency(h *hdrhistogram.Histogram) Latency {
	ms := func(us int64) float64 { return float64(us) / 1000 }
	return Latency{
		P50: ms(h.ValueAtQuantile(50)), P99: ms(h.ValueAtQuantile(99)), P999: ms(h.ValueAtQuantile(99.9)), Max: ms(h.Max()),
	}
}

func rounded(v, parts float64) float64 { return math.Round(v*parts) / parts }

func (r *recorder) result() *Result {
	if r.collect(); r.cutOff > r.all.Max() {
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
	res.Unfinished = r.undone
	return res
}
