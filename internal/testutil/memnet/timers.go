package memnet

import (
	"container/heap"
	"time"
)

// connTimers runs the retransmission and keepalive timers of all connections on one timer of the runtime. A synctest
// bubble scans all of its timers whenever one that was reset is due, which would be most of a large fleet's run time.
// Guarded by Network.mu.
type connTimers struct {
	net     *Network
	queue   timerQueue
	timer   *time.Timer
	firesAt time.Time // zero = stopped
}

// set starts or moves the timer of c.
func (t *connTimers) set(c *conn, at time.Time) {
	running := !c.timerAt.IsZero()
	c.timerAt = at
	if running {
		heap.Fix(&t.queue, c.timerIndex)
	} else {
		heap.Push(&t.queue, c)
	}
	t.arm()
}

// stop stops the timer of c, if it runs.
func (t *connTimers) stop(c *conn) {
	if !c.timerAt.IsZero() {
		heap.Remove(&t.queue, c.timerIndex)
		c.timerAt = time.Time{}
	}
}

// arm makes the runtime's timer fire no later than the first in the queue.
func (t *connTimers) arm() {
	if len(t.queue) == 0 {
		return
	}
	first := t.queue[0].timerAt
	if !t.firesAt.IsZero() && !first.Before(t.firesAt) {
		return
	}

	t.firesAt = first
	if t.timer == nil {
		t.timer = t.net.afterFunc(time.Until(first), t.fire)
	} else {
		t.timer.Reset(time.Until(first))
	}
}

// fire runs the timers that are due. Each timeout sets its timer again, or stops it.
func (t *connTimers) fire() {
	for now := time.Now(); len(t.queue) > 0 && !t.queue[0].timerAt.After(now); {
		t.queue[0].timeout()
	}
	t.firesAt = time.Time{}
	t.arm()
}

// timerQueue is a heap of the connections whose timers run.
type timerQueue []*conn

func (q timerQueue) Len() int           { return len(q) }
func (q timerQueue) Less(i, j int) bool { return q[i].timerAt.Before(q[j].timerAt) }

func (q timerQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].timerIndex = i
	q[j].timerIndex = j
}

func (q *timerQueue) Push(x any) {
	c := x.(*conn)
	c.timerIndex = len(*q)
	*q = append(*q, c)
}

func (q *timerQueue) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return c
}
