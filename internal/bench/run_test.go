package bench

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	sleepUntil = func(at time.Time) { time.Sleep(time.Until(at)) }
	goleak.VerifyTestMain(m)
}

func TestPauseNeverEndsEarly(t *testing.T) {
	for _, d := range []time.Duration{-time.Second, 0, 100 * time.Microsecond, 5 * time.Millisecond} {
		at := time.Now().Add(d)
		if pauseUntil(at); time.Now().Before(at) {
			t.Errorf("a pause of %v ended early", d)
		}
	}
}

// fake is a service that grants every lock immediately, unless hook delays or fails it.
type fake struct {
	hook func(ctx context.Context, call int) error

	mu    sync.Mutex
	calls int
	keys  map[string]int
}

func (f *fake) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	f.mu.Lock()
	if f.keys == nil {
		f.keys = map[string]int{}
	}
	f.keys[key]++
	f.calls++
	call := f.calls
	f.mu.Unlock()
	if f.hook != nil {
		if err := f.hook(ctx, call); err != nil {
			return nil, err
		}
	}
	return func(context.Context) error { return nil }, nil
}

func (f *fake) locker(int) Locker { return f }

// When a service stalls once, a closed loop records a single slow acquire. Only a run with a rate also
// records the requests that would have arrived during the stall.
func TestStallShowsWithRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stall = 300 * time.Millisecond
		f := &fake{hook: func(_ context.Context, call int) error {
			if call == 20 {
				time.Sleep(stall)
			}
			return nil
		}}
		r := Run(t.Context(), f.locker, Config{Workers: 1, Rate: 1000, Duration: 600 * time.Millisecond})
		if n := r.Times.TotalCount(); n != 600 {
			t.Errorf("%d samples for 600 acquires that were due", n)
		}
		// One acquire was due in each millisecond of the stall and waited for the rest of it.
		if p70 := r.Times.ValueAtQuantile(70) / 1000; p70 < 80 || r.Max < 290 {
			t.Errorf("p70 %d ms, max %.1f ms after a stall of %v", p70, r.Max, stall)
		}
	})
}

// At a high rate acquires start in bursts. None starts early, none is skipped, and the delay counts as
// latency.
func TestBurstDelayCountsAsLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Run(t.Context(), new(fake).locker, Config{Workers: 16, Rate: 20_000, Duration: 200 * time.Millisecond})
		if n := r.Times.TotalCount(); n != 4000 { // a negative latency would be missing
			t.Errorf("%d samples for 4000 acquires that were due", n)
		}
		if p75 := time.Duration(r.Times.ValueAtQuantile(75)) * time.Microsecond; p75 < shortestPause/2 {
			t.Errorf("p75 %v, with %v between two bursts", p75, shortestPause)
		}
	})
}

// A stall that lasts until the end of the run is recorded like any other, even without a rate.
func TestStallAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{hook: func(ctx context.Context, call int) error {
			if call < 20 {
				return nil
			}
			<-ctx.Done()
			return ctx.Err()
		}}
		if r := Run(t.Context(), f.locker, Config{Workers: 2, Duration: 400 * time.Millisecond}); r.Max < 200 || r.Errors != 0 || r.Unfinished != 0 {
			t.Errorf("max %.1f ms, %d errors, %d unfinished", r.Max, r.Errors, r.Unfinished)
		}
	})
}

func TestTooHighRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{hook: func(ctx context.Context, _ int) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		r := Run(t.Context(), f.locker, Config{Workers: 3, Rate: 500, Duration: 200 * time.Millisecond})
		if r.Unfinished != 100 || r.Pairs != 0 || r.Errors != 0 {
			t.Errorf("%d unfinished, %d pairs, %d errors; want 100 unfinished and nothing else", r.Unfinished, r.Pairs, r.Errors)
		}
		if r.Max < 190 {
			t.Errorf("max %.1f ms, but the first acquire waited for the whole run", r.Max)
		}
	})
}

// The result and the series include everything in the workers' tallies.
func TestEveryLockIsCounted(t *testing.T) {
	for _, locks := range []int{1, 95} { // per worker: below and above the capacity of a tally
		synctest.Test(t, func(t *testing.T) {
			const workers = 4
			locker := func(int) Locker {
				return &fake{hook: func(ctx context.Context, call int) error {
					if time.Sleep(time.Millisecond); call > locks {
						<-ctx.Done()
					}
					return ctx.Err()
				}}
			}
			r := Run(t.Context(), locker, Config{Workers: workers, Duration: time.Second})
			// The extra sample is the longest unfinished wait.
			if n, want := r.Times.TotalCount(), int64(workers*locks); r.Pairs != want || n != want+1 || r.Series[0].PerS != float64(10*want) {
				t.Errorf("%d pairs and %d samples, want %d; %.0f/s in the first 100 ms", r.Pairs, n, want, r.Series[0].PerS)
			}
		})
	}
}

func TestKeys(t *testing.T) {
	for keys, want := range map[int]int{0: 6, 1: 1, 3: 3} {
		ctx, cancel := context.WithCancel(t.Context())
		var came sync.WaitGroup // done once per worker
		came.Add(6)
		go func() {
			came.Wait()
			cancel()
		}()
		f := &fake{}
		r := Run(ctx, func(int) Locker { return &first{fake: f, came: came.Done} }, Config{Workers: 6, Keys: keys, Duration: time.Hour})
		if len(f.keys) != want || r.Pairs < 6 {
			t.Errorf("Keys %d: %d keys, want %d; %d pairs", keys, len(f.keys), want, r.Pairs)
		}
	}
}

// first wraps a fake for one worker and reports its first use.
type first struct {
	*fake
	once sync.Once
	came func()
}

func (f *first) Lock(ctx context.Context, key string) (func(context.Context) error, error) {
	unlock, err := f.fake.Lock(ctx, key)
	f.once.Do(f.came)
	return unlock, err
}

func TestErrorsAreCountedByKind(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	f := &fake{hook: func(_ context.Context, call int) error {
		if call <= 5 {
			return errors.New("busy")
		}
		cancel()
		return nil
	}}
	r := Run(ctx, f.locker, Config{Workers: 1, Duration: time.Hour})
	if r.Errors != 5 || r.Kinds["busy"] != 5 {
		t.Errorf("%d errors: %v", r.Errors, r.Kinds)
	}
}

func TestInterrupted(t *testing.T) {
	for _, rate := range []float64{0, 1000} {
		ctx, cancel := context.WithCancel(t.Context())
		f := &fake{hook: func(_ context.Context, call int) error {
			if call == 10 {
				cancel()
			}
			return nil
		}}
		if r := Run(ctx, f.locker, Config{Workers: 2, Rate: rate, Duration: time.Hour}); r.Seconds > 60 {
			t.Errorf("rate %v: ran for %.0f s", rate, r.Seconds)
		}
	}
}

func TestOutputFormats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		points := 0
		f := &fake{hook: func(context.Context, int) error { time.Sleep(time.Millisecond); return nil }}
		r := Run(t.Context(), f.locker, Config{Workers: 2, Duration: 500 * time.Millisecond, Progress: func(Point) { points++ }})
		if points == 0 || points != len(r.Series) {
			t.Errorf("%d points reported, %d kept", points, len(r.Series))
		}
		var hdr, svg bytes.Buffer
		if err := r.WriteHDR(&hdr); err != nil || !strings.Contains(hdr.String(), "#[Mean ") {
			t.Errorf("%v\n%s", err, &hdr)
		}
		if err := r.WritePlot(&svg, "a < b"); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(svg.String(), "a &lt; b") {
			t.Error("the plot has no title")
		}
		for d := xml.NewDecoder(&svg); ; {
			if _, err := d.Token(); err == io.EOF {
				break
			} else if err != nil {
				t.Fatal(err)
			}
		}
	})
}
