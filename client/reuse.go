package client

// Calls are most of what a busy client would allocate, and collections of garbage are what its slowest
// locks wait for. So Acquire and Lock.Release, whose calls no user gets to see, use them again.

// borrow returns an empty ticket for a call that one goroutine waits for, once.
func (c *Client) borrow() *Ticket {
	if t, ok := c.spare.Get().(*Ticket); ok {
		return t
	}
	return &Ticket{call: call{done: make(chan struct{}, 1)}}
}

// borrowed says that one goroutine waits for the call.
func (k *call) borrowed() bool { return cap(k.done) > 0 }

// reuse takes back a borrowed ticket whose call has succeeded, and whose signal was received.
// Nothing refers to such a call. One that failed may still be in a session's queue, or wait for a grant to give back.
func (c *Client) reuse(t *Ticket) {
	*t = Ticket{call: call{done: t.call.done}}
	c.spare.Put(t)
}

// signal wakes who waits for a call: the one who borrowed it, or any number for good.
func signal(done chan struct{}) {
	if cap(done) > 0 {
		done <- struct{}{}
	} else {
		close(done)
	}
}
