package client

import (
	"container/heap"
	"log/slog"
	"math"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/clock"
)

// pollInterval bounds how late a deadline is noticed after a system suspend, during which Go's timers stop
// but the client's clock keeps running.
const pollInterval = 250 * time.Millisecond

// timer is an event on the client's clock, such as a call's deadline, a renewal or a lease expiry. It is
// embedded in its owner, so ten thousand timers cost no goroutines and no runtime timers. Guarded by
// Client.mu.
type timer struct {
	at      time.Duration
	pos     int // > 0: 1-based index in Client.timers; < 0: negated, in Client.newTimers; 0: not scheduled
	handler timerHandler
}

// timerHandler is a timer's callback. onTimer runs with Client.mu held.
type timerHandler interface{ onTimer(now time.Duration) }

type timers []*timer

func (h timers) Len() int           { return len(h) }
func (h timers) Less(i, j int) bool { return h[i].at < h[j].at }
func (h timers) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].pos, h[j].pos = i+1, j+1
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

// maxNewTimers bounds how many timers are moved into the heap at once while c.mu is held.
const maxNewTimers = 1024

// schedule sets or resets a timer. Most timers are cancelled within one commit latency, so a new timer goes
// into an unordered list and enters the heap only when the scheduler next runs. Requires c.mu.
func (c *Client) schedule(t *timer, at time.Duration) {
	c.unschedule(t)
	if len(c.newTimers) == maxNewTimers {
		c.flushTimers()
	}
	c.newTimers = append(c.newTimers, t)
	t.at, t.pos = at, -len(c.newTimers)
	if at < c.wakeAt {
		c.wakeAt = at
		poke(c.wakeScheduler)
	}
}

// unschedule cancels a timer. Requires c.mu.
func (c *Client) unschedule(t *timer) {
	switch {
	case t.pos > 0:
		heap.Remove(&c.timers, t.pos-1)
	case t.pos < 0:
		n := len(c.newTimers) - 1
		last := c.newTimers[n]
		c.newTimers[-t.pos-1], last.pos = last, t.pos
		c.newTimers[n], t.pos = nil, 0
		c.newTimers = c.newTimers[:n]
	}
}

// flushTimers moves the new timers into the heap and returns it. Requires c.mu.
func (c *Client) flushTimers() timers {
	for _, t := range c.newTimers {
		heap.Push(&c.timers, t)
	}
	clear(c.newTimers)
	c.newTimers = c.newTimers[:0]
	return c.timers
}

// pauseTolerance is how late a timer may fire before the process counts as having been paused.
const pauseTolerance = 250 * time.Millisecond

// postponeAfterPause is called before timing out a server. If t fired late, this process was paused and the
// server's reply may be waiting in the socket. In that case it reschedules t shortly and returns true.
// Requires c.mu.
func (c *Client) postponeAfterPause(t *timer, now time.Duration) bool {
	if now-t.at <= pauseTolerance {
		return false
	}
	c.schedule(t, now+pauseTolerance)
	return true
}

// warnFallbackClock logs that the fallback clock is in use. That weakens the lease guarantee, so this is
// the only message that goes to the default logger when the client has none.
func (c *Client) warnFallbackClock(err error) {
	if c.cfg.hasLogger {
		c.logLocked(slog.LevelWarn, clockWarning, "err", err)
		return
	}
	c.wg.Go(func() { slog.Warn("holdfast client: "+clockWarning, "err", err) })
}

// clockWarning is logged once per Client.
const clockWarning = "cannot read the kernel's clocks, falling back to Go's: suspension is inferred from the wall clock " +
	"and clock slewing is not detected; allow clock_gettime in the seccomp profile"

// runTimers is the client's scheduler goroutine.
func (c *Client) runTimers() {
	t := time.NewTimer(time.Hour)
	defer t.Stop()
	for warned := false; ; {
		c.lock()
		now := c.now()
		if err := clock.Err(); err != nil && !warned {
			warned = true
			c.warnFallbackClock(err)
		}
		for len(c.flushTimers()) > 0 && c.timers[0].at <= now {
			heap.Pop(&c.timers).(*timer).handler.onTimer(now)
		}
		// With no timers, wakeAt is infinite, so that the next schedule always wakes this goroutine, even
		// after a suspend that was longer than this sleep.
		sleep := time.Hour
		c.wakeAt = math.MaxInt64
		if len(c.timers) > 0 {
			sleep = min(c.timers[0].at-now, pollInterval)
			c.wakeAt = now + sleep
		}
		c.unlock()
		t.Reset(sleep)
		select {
		case <-t.C:
		case <-c.wakeScheduler:
		case <-c.stop:
			return
		}
	}
}

// poke wakes the goroutine that reads ch without blocking. ch must have a capacity of 1.
func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
