package client

import "sync"

// A ticketPool recycles calls.
//
// Calls would be most of a busy client's allocations, and garbage collection determines its tail latency.
// So Acquire and Lock.Release, whose calls are never exposed to users, take them from a pool. Locks and the
// Tickets of Submit, which users keep, are never reused.
type ticketPool struct{ pool sync.Pool }

// get returns an empty pooled ticket. Exactly one goroutine may wait for its call, once.
func (p *ticketPool) get() *Ticket {
	if t, ok := p.pool.Get().(*Ticket); ok {
		return t
	}
	return newTicket(make(chan struct{}, 1))
}

// pooled reports whether the call came from a ticketPool, so that exactly one goroutine waits for it. Only such a call
// has a buffered done channel, because closing the channel would prevent its reuse.
func (k *call) pooled() bool { return cap(k.done) > 0 }

// put returns a ticket to the pool. Its call must have succeeded and its signal must have been
// received; then no queue, timer or session refers to it. A failed call may still be in a session's queue,
// or be waiting for a late grant to release.
func (p *ticketPool) put(t *Ticket) {
	if t.call.lastOverdue != nil {
		return // a late reply may have ended the call while its retry was in a session's queue
	}
	*t = Ticket{call: acquisition{call: call{done: t.call.done}}}
	p.pool.Put(t)
}

// signal wakes a call's waiters. It sends on the reusable channel of a pooled call and closes any other.
func signal(done chan struct{}) {
	reusable := cap(done) > 0
	if reusable {
		done <- struct{}{}
	} else {
		close(done)
	}
}
