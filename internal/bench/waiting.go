package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/holdfast-lock/holdfast/client"
)

// Waiting is a set of acquires that queue in the background during a benchmark. Granted locks are never
// released: each should pass to the next waiter when its lease expires. An acquire that is not granted
// should time out when its wait ends, and then queues again.
type Waiting struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	queues []queue

	mu       sync.Mutex
	timeouts *hdrhistogram.Histogram // lateness after the end of the wait, in microseconds
	grants   *hdrhistogram.Histogram // lateness after the previous lease expired, in microseconds
	errors   int
}

// queue is the state of one key.
type queue struct {
	mu   sync.Mutex
	free time.Time // when the latest grant expires
}

// Patience holds the range of wait times and the lease of the waiting acquires. The values are whole
// seconds, as on the wire.
type Patience struct{ Shortest, Longest, Lease time.Duration }

// Usual keeps most acquires waiting throughout a run and lets some finish every second.
var Usual = Patience{5 * time.Second, 45 * time.Second, 5 * time.Second}

const perQueue = 100

// A client has up to 16 connections with up to 8192 acquires each. Further acquires would queue in the
// client instead of at the leader.
const (
	perSession = 8192
	// MaxWaiting is the most acquires that one client can have in the leader's queues.
	MaxWaiting = 16 * perSession
)

// SessionsFor returns how many connections a client needs for n waiting acquires, 0 to MaxWaiting.
func SessionsFor(n int) int { return max((n+perSession-1)/perSession, 2) }

// Wait starts n acquires, which repeat until Stop. The client needs SessionsFor(n) connections. Wait
// starts at most 25,000 per second: started all at once, they would queue in this process, and their
// timeouts would be late regardless of the leader.
func Wait(ctx context.Context, cl *client.Client, n int, p Patience) *Waiting {
	ctx, cancel := context.WithCancel(ctx)
	w := &Waiting{cancel: cancel, queues: make([]queue, (n+perQueue-1)/perQueue), timeouts: newHistogram(), grants: newHistogram()}
	name := fmt.Sprintf("waiting/%x", rand.Uint32())
	pace := time.NewTicker(4 * time.Millisecond)
	defer pace.Stop()
	for i := 0; i < n && ctx.Err() == nil; i++ {
		if i%100 == 99 {
			<-pace.C
		}
		at := i % len(w.queues)
		key := fmt.Sprintf("%s/%d", name, at)
		w.wg.Go(func() {
			for ctx.Err() == nil {
				w.one(ctx, cl, key, &w.queues[at], p)
			}
		})
	}
	return w
}

func (w *Waiting) one(ctx context.Context, cl *client.Client, key string, q *queue, p Patience) {
	wait := p.Shortest + time.Duration(rand.Int64N(int64((p.Longest-p.Shortest)/time.Second)+1))*time.Second
	start := time.Now()
	_, err := cl.Acquire(ctx, key, client.WithWait(wait), client.WithLease(p.Lease), client.WithoutRenewal())
	now := time.Now()
	var late time.Duration
	times := w.grants
	switch {
	case err == nil:
		q.mu.Lock()
		before := q.free
		q.free = now.Add(p.Lease)
		q.mu.Unlock()
		if before.IsZero() || start.After(before) {
			return // it did not wait for the previous lease
		}
		late = now.Sub(before)
	case ctx.Err() != nil:
		return
	case errors.Is(err, client.ErrTimeout):
		late = now.Sub(start) - wait
		times = w.timeouts
	default:
		w.mu.Lock()
		w.errors++
		w.mu.Unlock()
		select { // back off
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = times.RecordValue(max(0, late).Microseconds())
}

// Lateness reports how late the replies to the waiting acquires were, in milliseconds.
type Lateness struct {
	Timeouts    int64   `json:"timeouts"`
	TimeoutsP99 float64 `json:"timeouts_late_p99_ms"`
	Grants      int64   `json:"grants"`
	GrantsP99   float64 `json:"grants_late_p99_ms"`
	Errors      int     `json:"errors"`
}

// Late summarizes the replies since Wait or the previous call.
func (w *Waiting) Late() Lateness {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := Lateness{w.timeouts.TotalCount(), latency(w.timeouts).P99, w.grants.TotalCount(), latency(w.grants).P99, w.errors}
	w.timeouts.Reset()
	w.grants.Reset()
	w.errors = 0
	return l
}

// Stop cancels all acquires and waits for them to return.
func (w *Waiting) Stop() {
	w.cancel()
	w.wg.Wait()
}
