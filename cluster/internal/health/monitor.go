package health

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	// pingInterval is the mean pause between two pings of a peer. At 10 % loss nearly every window loses one.
	pingInterval  = 10 * time.Millisecond
	fsyncInterval = 100 * time.Millisecond
	// errorPause follows a failed ping or fsync.
	errorPause = 20 * time.Millisecond
)

// Probes are the operations that a Monitor times. Each is called from one goroutine, and all run concurrently.
type Probes struct {
	Fsync func() error
	Pings map[string]func() error // by node ID
	CPU   CPU
}

// Monitor repeats its Probes until its context ends. It does not wait for those in progress then.
type Monitor struct {
	fsync meter
	trips map[string]*meter
	cpu   CPU
	usage *Usage
}

// StartMonitor starts the first window.
func StartMonitor(ctx context.Context, p Probes) *Monitor {
	m := &Monitor{fsync: meter{due: time.Now()}, trips: map[string]*meter{}, cpu: p.CPU, usage: NewUsage(p.CPU)}
	go m.fsync.run(ctx, fsyncInterval, p.Fsync)
	for node, ping := range p.Pings {
		m.trips[node] = &meter{due: time.Now()}
		go m.trips[node].run(ctx, pingInterval, ping)
	}
	return m
}

// Report ends a window and begins the next. It sets only the measured fields.
func (m *Monitor) Report() Report {
	r := Report{RoundTrips: map[string]time.Duration{}, CPUUsed: m.usage.Cores(), CPUAvailable: m.cpu.Available()}
	r.CPUAvailable = max(r.CPUAvailable, r.CPUUsed) // on an overloaded machine the estimate is too low
	r.Fsync, r.Stalled = m.fsync.take()
	for node, trips := range m.trips {
		r.RoundTrips[node], _ = trips.take()
	}
	return r
}

// Jitter returns a random duration with the mean d, at most 50 ms from it. A fixed interval could
// keep step with the period of a CPU limit and never see the process stopped.
func Jitter(d time.Duration) time.Duration {
	spread := min(d, 100*time.Millisecond)
	return d - spread/2 + rand.N(spread)
}

// meter measures the mean duration of a repeated operation. An operation counts from when it was due until it
// succeeds, so scheduling delays and failures are part of it.
type meter struct {
	mu    sync.Mutex
	due   time.Time // of the next or current operation
	total time.Duration
	count int
}

func (m *meter) run(ctx context.Context, interval time.Duration, operation func() error) {
	for pause := time.Duration(0); ; {
		if !sleep.For(ctx, pause) {
			return
		}
		pause = errorPause
		if operation() == nil {
			pause = Jitter(interval)
			m.complete(pause)
		}
	}
}

// complete records the end of an operation, and that the next is due after pause.
func (m *meter) complete(pause time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.total += now.Sub(m.due)
	m.count++
	m.due = now.Add(pause)
}

// take returns the mean since the last call, and whether no operation has completed. The operation in progress
// counts if it raises the mean.
func (m *meter) take() (mean time.Duration, stalled bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	mean = max(m.total/time.Duration(max(m.count, 1)), (m.total+time.Since(m.due))/time.Duration(m.count+1))
	stalled = m.count == 0
	m.total = 0
	m.count = 0
	return mean, stalled
}
