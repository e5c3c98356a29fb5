// Package bench measures lock services: how many locks are taken and given back in a
// second, and how long taking one lasts. "holdfast bench" and the comparison with other
// systems in deploy/bench measure with the same code.
package bench

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"
)

// Locker is a caller of the service that is measured. An error's text says what kind it
// is and nothing that differs from one request to the next: they are counted by it.
type Locker interface {
	// Lock waits for the key until ctx ends, and returns what gives it back.
	Lock(ctx context.Context, key string) (unlock func(context.Context) error, err error)
}

// Config says what to do to the service.
type Config struct {
	Workers int     // callers, each with one lock at a time
	Keys    int     // keys that they share; 0 = each has its own
	Rate    float64 // locks to begin each second; 0 = the next when the last is given back

	Warmup   time.Duration // before the measuring begins
	Duration time.Duration

	// Progress, if not nil, is called with each point of Result.Series.
	Progress func(Point)
}

// Run measures. locker returns the one for a worker; they may be the same.
//
// Without a Rate the loop is closed: a service that stalls is asked less, and the stall
// shows in a few times only. With one, locks are due at fixed times whatever the service
// does, and their times count from when they were due.
func Run(ctx context.Context, locker func(worker int) Locker, cfg Config) *Result {
	r := &run{cfg: cfg, recorder: newRecorder(cfg, time.Now())}
	var cancel, cancelLate context.CancelFunc
	r.ctx, cancel = context.WithDeadline(ctx, r.end)
	defer cancel()
	// Giving back is not cut off, for it would leave the key taken.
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
	ctx  context.Context // ends with the measuring
	late context.Context // ends somewhat later
	due  chan time.Time  // with a rate: when the next lock should begin
}

func (r *run) work(l Locker, key string, counts *tally) {
	// Contexts of its own, as callers have: on one, all would wait in a single list.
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
		if now = r.now(); err == nil {
			counts.unlocked(now)
		}
	}
}

// next waits until a lock should begin, and returns when that was.
func (r *run) next(now time.Time) (time.Time, bool) {
	if r.due == nil {
		return now, r.ctx.Err() == nil
	}
	start, ok := <-r.due
	return start, ok
}

// pause keeps a service that fails from being asked in a tight loop.
func (r *run) pause() {
	select {
	case <-time.After(10 * time.Millisecond):
	case <-r.ctx.Done():
	}
}

// shortestPause is how far apart the pacer's wake-ups are at least. Woken for each lock of tens of thousands
// a second, it would take much of a core from a service on the same machine. What is begun late
// by this counts against the service.
const shortestPause = 500 * time.Microsecond

// pace hands out the times at which locks are due. While all workers are busy it falls
// behind, but what it hands out then is the time that was right.
func (r *run) pace() {
	defer close(r.due)
	begin := r.begin.Add(-r.cfg.Warmup)
	due := func(i int) time.Time { return begin.Add(time.Duration(float64(i) / r.cfg.Rate * float64(time.Second))) }
	i, woke := 0, begin
	for ; r.ctx.Err() == nil && due(i).Before(r.end); i++ {
		if time.Now().Before(due(i)) {
			if woke = woke.Add(shortestPause); woke.Before(due(i)) {
				woke = due(i)
			}
			pauseUntil(woke)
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
