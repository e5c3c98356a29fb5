package client

import "context"

// The gate (Ticket.collect) needs Client.mu, for which hundreds of callers that were woken together would
// wait on each other. So the reader, who has it, makes the lock of a caller that is waiting, and offers it. The
// caller accepts without the mutex if all is plainly well. Whoever else meets the lock first retracts the offer:
// the call is granted again, as if there had been none, and the gate decides. Lock.offer says who was first.

// offer wakes the caller of a granted acquire with its lock made. Needs c.mu.
func (c *Client) offer(k *call) {
	k.lock = c.hold(k, k.belief())
	k.lock.offer.Store(k)
	c.settle(k, nil, nil)
}

// accept returns the lock that was offered, if any, unless the gate might refuse it. Must not have c.mu.
func (t *Ticket) accept(ctx context.Context) *Lock {
	k := &t.call
	if k.lock == nil || ctx.Err() != nil || k.c.now() >= k.deliverBy() || k.lock.offer.Swap(nil) == nil {
		return nil
	}
	k.c.report(k.op, k.key, k.start, nil)
	return k.lock
}

// retract reports whether the lock was only offered, and then ends it without a trace. Needs c.mu.
func (l *Lock) retract() bool {
	k := l.offer.Swap(nil)
	if k == nil {
		return false
	}
	l.finish(released)
	k.state = granted
	l.c.open++
	l.c.schedule(&k.timer, k.deliverBy())
	return true
}

// lockOf returns the lock that somebody has of a grant, or nil. Needs c.mu.
func (c *Client) lockOf(key string, token uint64) *Lock {
	if l := c.locks[token]; l != nil && l.key == key && !l.retract() {
		return l
	}
	return nil
}
