// Package bench measures the throughput and acquire latency of lock services. "holdfast bench" and the
// comparison with other systems in deploy/bench share this code.
package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// Locker is a client of the service under test. Errors are counted by their text, so it must identify
// the kind of error and contain nothing specific to the request.
type Locker interface {
	// Lock waits for the key until ctx is done and returns a function that releases it.
	Lock(ctx context.Context, key string) (unlock func(context.Context) error, err error)
}

// Config describes the load.
type Config struct {
	Workers int     // concurrent callers, each with one lock at a time
	Keys    int     // number of shared keys; 0 = one key per worker
	Rate    float64 // acquires per second; 0 = closed loop

	Warmup   time.Duration // before the measurement starts
	Duration time.Duration

	// Progress, if not nil, is called with each point of Result.Series.
	Progress func(Point)
}

// Run runs the benchmark. locker returns the Locker for a worker; workers may share one.
//
// Without a Rate the loop is closed: a stalled service receives fewer requests, so the stall shows in
// only a few samples (coordinated omission). With a Rate, acquires are due at fixed times regardless of
// the service, and latency is measured from the due time.
func Run(ctx context.Context, locker func(worker int) Locker, cfg Config) *Result {
	r := &run{cfg: cfg, recorder: newRecorder(cfg, time.Now())}
	var cancel, cancelLate context.CancelFunc
	r.ctx, cancel = context.WithDeadline(ctx, r.end)
	defer cancel()
	// Releases outlive the run: cancelling one would leave the key held.
	r.late, cancelLate = context.WithDeadline(context.WithoutCancel(ctx), r.end.Add(10*time.Second))
	defer cancelLate()
	var wg sync.WaitGroup
	if cfg.Rate > 0 {
		r.due = make(chan time.Time)
		wg.Go(r.pace)
	}
	name := "bench/" + rand.Text()[:8]
	for i := range cfg.Workers {
		key := name
		switch {
		case cfg.Keys == 0:
			key = fmt.Sprintf("%s/%d", name, i)
		case cfg.Keys > 1:
			key = fmt.Sprintf("%s/%d", name, i%cfg.Keys)
		}
		counts := r.newTally()
		wg.Go(func() { r.work(locker(i), key, counts) })
	}
	wg.Go(func() { r.watch(r.ctx) })
	wg.Wait()
	return r.result()
}

type run struct {
	*recorder
	cfg  Config
	ctx  context.Context // done when the measurement ends
	late context.Context // done somewhat later; for releases
	due  chan time.Time  // with a rate: the due time of the next acquire
}

func (r *run) work(l Locker, key string, counts *tally) {
	// Each worker has its own contexts, as real callers do. With a shared one they would all contend
	// for its wait list.
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	late, cancelLate := context.WithCancel(r.late)
	defer cancelLate()
	for now := r.now(); ; {
		start, ok := r.next(now)
		if !ok {
			return
		}
		unlock, err := l.Lock(ctx, key)
		if err != nil && r.ctx.Err() != nil {
			r.unfinished(start)
			return
		}
		if err == nil {
			counts.locked(start, r.now())
			err = unlock(late)
		}
		if err != nil {
			r.failed(err)
			r.pause()
		}
		now = r.now()
		if err == nil {
			counts.unlocked(now)
		}
	}
}

// next waits until the next acquire is due and returns its due time.
func (r *run) next(now time.Time) (time.Time, bool) {
	if r.due == nil {
		return now, r.ctx.Err() == nil
	}
	start, ok := <-r.due
	return start, ok
}

// pause backs off so that a failing service is not called in a tight loop.
func (r *run) pause() {
	sleep.For(r.ctx, 10*time.Millisecond)
}

// shortestPause is the minimum time between the pacer's wake-ups. Waking for each of tens of thousands
// of acquires per second would take much of a core from a service on the same machine. The resulting
// delay counts toward the measured latency.
const shortestPause = 500 * time.Microsecond

// sleepUntil is replaced by tests, because pauseUntil never returns in virtual time.
var sleepUntil = pauseUntil

// pace hands out due times. It falls behind while all workers are busy, but still hands out the
// originally scheduled times.
func (r *run) pace() {
	defer close(r.due)
	begin := r.begin.Add(-r.cfg.Warmup)
	due := func(i int) time.Time { return begin.Add(time.Duration(float64(i) / r.cfg.Rate * float64(time.Second))) }
	i := 0
	woke := begin
	for ; r.ctx.Err() == nil && due(i).Before(r.end); i++ {
		if time.Now().Before(due(i)) {
			woke = woke.Add(shortestPause)
			if woke.Before(due(i)) {
				woke = due(i)
			}
			sleepUntil(woke)
		}
		select {
		case r.due <- due(i):
			continue
		case <-r.ctx.Done():
		}
		break
	}
	for now := time.Now(); due(i).Before(now) && due(i).Before(r.end); i++ {
		r.unfinished(due(i))
	}
}
