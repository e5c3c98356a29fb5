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

// Waiting are acquires that queue while something is measured. Nobody who gets a lock
// gives it back: it ends with its lease, and the next in the queue should have it then.
// Whoever waits in vain should hear so when the wait is over, and queues again.
type Waiting struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup
	queues []queue

	mu       sync.Mutex
	timeouts *hdrhistogram.Histogram // microseconds after the end of the wait
	grants   *hdrhistogram.Histogram // microseconds after the end of the lease before
	errors   int
}

// queue is one key.
type queue struct {
	mu   sync.Mutex
	free time.Time // when the latest grant runs out
}

// Patience says how long the waiting acquires wait, and how long their leases are. Whole
// seconds, as on the wire.
type Patience struct{ Shortest, Longest, Lease time.Duration }

// Usual keeps most acquires of a run waiting, and lets some of them end each second.
var Usual = Patience{5 * time.Second, 45 * time.Second, 5 * time.Second}

const perQueue = 100

// A client has up to 16 connections, with up to 8192 acquires on each. More would wait in the client, and not at the leader.
const (
	perSession = 8192
	// MaxWaiting is the most acquires that one client can have in the leader's queues.
	MaxWaiting = 16 * perSession
)

// SessionsFor is how many connections a client needs for n waiting acquires, 0 to MaxWaiting.
func SessionsFor(n int) int { return max((n+perSession-1)/perSession, 2) }

// Wait begins n acquires, which go on until Stop. The client needs SessionsFor(n).
// It begins 25,000 a second at most: all at once they would stand in line in this process, and their
// timeouts would be late by that, whatever the leader does.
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
			return // it did not wait for the one before
		}
		late = now.Sub(before)
	case ctx.Err() != nil:
		return
	case errors.Is(err, client.ErrTimeout):
		late, times = now.Sub(start)-wait, w.timeouts
	default:
		w.mu.Lock()
		w.errors++
		w.mu.Unlock()
		select { // not in a tight loop
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
		}
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = times.RecordValue(max(0, late).Microseconds())
}

// Lateness is how late the waiting acquires were answered, in milliseconds.
type Lateness struct {
	Timeouts    int64   `json:"timeouts"`
	TimeoutsP99 float64 `json:"timeouts_late_p99_ms"`
	Grants      int64   `json:"grants"`
	GrantsP99   float64 `json:"grants_late_p99_ms"`
	Errors      int     `json:"errors"`
}

// Late sums up what has been answered since Wait or the last call.
func (w *Waiting) Late() Lateness {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := Lateness{w.timeouts.TotalCount(), latency(w.timeouts).P99, w.grants.TotalCount(), latency(w.grants).P99, w.errors}
	w.timeouts.Reset()
	w.grants.Reset()
	w.errors = 0
	return l
}

// Stop ends all of them.
func (w *Waiting) Stop() {
	w.cancel()
	w.wg.Wait()
}
