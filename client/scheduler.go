package client

import (
	"container/heap"
	"time"
)

// pollInterval bounds how late a deadline is noticed after a system suspend, during which Go's timers stop
// but the client's clock keeps running.
const pollInterval = 250 * time.Millisecond

// timer is an event on the client's clock, such as a call's deadline, a renewal or a lease expiry. It is
// embedded in its owner, so ten thousand timers cost no goroutines and no runtime timers. Guarded by
// Client.mu.
type timer struct {
	at      time.Duration
	pos     int // > 0: 1-based index in timerQueue.heap; < 0: negated, in timerQueue.recent; 0: not scheduled
	handler timerHandler
}

// scheduled reports whether the timer is in the queue. It is not while its handler runs, until that schedules it again.
func (t *timer) scheduled() bool { return t.pos != 0 }

// timerHandler is a timer's callback. onTimer runs with Client.mu held.
type timerHandler interface{ onTimer(now time.Duration) }

// timers is a min-heap by time, for container/heap.
type timers []*timer

func (h timers) Len() int           { return len(h) }
func (h timers) Less(i, j int) bool { return h[i].at < h[j].at }

func (h timers) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos = i + 1
	h[j].pos = j + 1
}

func (h *timers) Push(x any) {
	t := x.(*timer)
	*h = append(*h, t)
	t.pos = len(*h)
}

func (h *timers) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.pos = 0
	return t
}

// A timerQueue holds the timers that Client.runTimers fires. Guarded by Client.mu.
type timerQueue struct {
	heap   timers
	recent []*timer      // scheduled, but not yet in the heap
	wakeAt time.Duration // when the scheduler next wakes up
	wake   chan struct{} // a timer is due before wakeAt
}

// maxNewTimers bounds how many timers are moved into the heap at once while c.mu is held.
const maxNewTimers = 1024

// schedule sets or resets a timer. Most timers are cancelled within one commit latency, so a new timer goes
// into an unordered list and enters the heap only when the scheduler next runs.
func (q *timerQueue) schedule(t *timer, at time.Duration) {
	q.unschedule(t)
	if len(q.recent) == maxNewTimers {
		q.flush()
	}

	q.recent = append(q.recent, t)
	t.at = at
	t.pos = -len(q.recent)

	if at < q.wakeAt {
		q.wakeAt = at
		poke(q.wake)
	}
}

// unschedule cancels a timer.
func (q *timerQueue) unschedule(t *timer) {
	switch {
	case t.pos > 0:
		heap.Remove(&q.heap, t.pos-1)
	case t.pos < 0:
		// The list is unordered, so its last timer fills the gap. That may be t itself, so t.pos is cleared last.
		n := len(q.recent) - 1
		last := q.recent[n]
		q.recent[-t.pos-1] = last
		last.pos = t.pos
		q.recent[n] = nil
		t.pos = 0
		q.recent = q.recent[:n]
	}
}

// flush moves the new timers into the heap and returns it.
func (q *timerQueue) flush() timers {
	for _, t := range q.recent {
		heap.Push(&q.heap, t)
	}
	clear(q.recent)
	q.recent = q.recent[:0]
	return q.heap
}

// pauseTolerance is how late a timer may fire before the process counts as having been paused.
const pauseTolerance = 250 * time.Millisecond

// postponeAfterPause is called before timing out a server. If t fired late, this process was paused and the
// server's reply may be waiting in the socket. In that case it reschedules t shortly and returns true.
func (q *timerQueue) postponeAfterPause(t *timer, now time.Duration) bool {
	if now-t.at <= pauseTolerance {
		return false
	}
	q.schedule(t, now+pauseTolerance)
	return true
}

// clockWarning is logged once per Client.
const clockWarning = "cannot read the kernel's clocks, falling back to Go's: suspension is inferred from the wall clock " +
	"and clock slewing is not detected; allow clock_gettime in the seccomp profile"

// poke wakes the goroutine that reads ch without blocking. ch must have a capacity of 1.
func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
