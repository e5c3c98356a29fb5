package client

import (
	"container/heap"
	"log/slog"
	"math"
	"time"
)

// pollInterval bounds how late an end of time is noticed after a suspension:
// Go's timers stand still meanwhile, the client's clock does not.
const pollInterval = 250 * time.Millisecond

// timer is something that happens at a time of the client's clock: the end of
// an operation, a renewal, the end of a lease. It is embedded in what it belongs
// to, so that ten thousand of them cost neither goroutines nor runtime timers.
// Guarded by Client.mu.
type timer struct {
	at   time.Duration
	pos  int // place in Client.timers, from 1 on; below 0, in Client.fresh; 0 = not scheduled
	what alarm
}

// alarm is what a timer wakes; called with Client.mu held.
type alarm interface{ alarm(now time.Duration) }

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

// maxFresh bounds how many timers are put in order at once, with c.mu held.
const maxFresh = 1024

// schedule sets or moves a timer. Nearly all are forgotten within a commit, so it gets its
// place in the heap only when the scheduler looks. Needs c.mu.
func (c *Client) schedule(t *timer, at time.Duration) {
	c.unschedule(t)
	if len(c.fresh) == maxFresh {
		c.ordered()
	}
	c.fresh = append(c.fresh, t)
	t.at, t.pos = at, -len(c.fresh)
	if at < c.wakeAt {
		c.wakeAt = at
		poke(c.kick)
	}
}

// unschedule forgets a timer. Needs c.mu.
func (c *Client) unschedule(t *timer) {
	switch {
	case t.pos > 0:
		heap.Remove(&c.timers, t.pos-1)
	case t.pos < 0:
		n := len(c.fresh) - 1
		last := c.fresh[n]
		c.fresh[-t.pos-1], last.pos = last, t.pos
		c.fresh[n], t.pos = nil, 0
		c.fresh = c.fresh[:n]
	}
}

// ordered returns the heap with all timers in it. Needs c.mu.
func (c *Client) ordered() timers {
	for _, t := range c.fresh {
		heap.Push(&c.timers, t)
	}
	clear(c.fresh)
	c.fresh = c.fresh[:0]
	return c.timers
}

// overslept is asked before a server is given up at t. An alarm that comes late means that this
// process stood still, and what the server has answered may be waiting to be read: there is another
// one in a moment. Needs c.mu.
func (c *Client) overslept(t *timer, now time.Duration) bool {
	if now-t.at <= suspectTime/2 {
		return false
	}
	c.schedule(t, now+suspectTime/2)
	return true
}

// warnOfClock reports the fallback clock. It weakens the lease guarantee, so it is the one message that
// goes to the default logger if the client has none.
func (c *Client) warnOfClock(err error) {
	if c.cfg.hasLogger {
		c.say(slog.LevelWarn, clockWarning, "err", err)
		return
	}
	c.wg.Go(func() { slog.Warn("holdfast client: "+clockWarning, "err", err) })
}

// clockWarning is logged once per Client.
const clockWarning = "cannot read the kernel's clocks, falling back to Go's: suspension is inferred from the wall clock " +
	"and clock slewing is not detected; allow clock_gettime in the seccomp profile"

// runTimers is the client's one scheduler goroutine.
func (c *Client) runTimers() {
	t := time.NewTimer(time.Hour)
	defer t.Stop()
	for warned := false; ; {
		c.lock()
		now := c.now()
		if err := clockError(); err != nil && !warned {
			warned = true
			c.warnOfClock(err)
		}
		for len(c.ordered()) > 0 && c.timers[0].at <= now {
			heap.Pop(&c.timers).(*timer).what.alarm(now)
		}
		// With nothing to wait for, whatever is scheduled next is news, also after a suspension
		// that was longer than this sleep.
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
		case <-c.kick:
		case <-c.stop:
			return
		}
	}
}

// poke wakes the goroutine that reads ch, which needs room for one.
func poke(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
