package client

import (
	"context"
)

// TryAcquire is like [Client.Acquire] but makes one immediate attempt and never queues. It returns
// [ErrTimeout] if the key is held. Finding a leader may take up to 5 s.
func (c *Client) TryAcquire(ctx context.Context, key string, opts ...AcquireOption) (*Lock, error) {
	return c.Acquire(ctx, key, append(opts[:len(opts):len(opts)], WithWait(0))...)
}

// Acquire waits until key is free and returns a [Lock], which the caller must release. Waiters are served
// in the order in which they reach the leader. Locks are not reentrant: if this client already holds the
// key, Acquire waits like any other caller.
//
// [ErrTimeout], [ErrBusy], [ErrRefused], [ErrUnavailable], [ErrClosed] and ctx.Err() all mean that the lock
// was definitely not granted. [ErrIndeterminate] means that it may have been: the caller must not enter the
// critical section, and [Error.TakenUntil] says how long the key may stay locked. An indeterminate error
// never matches one of the definite errors, whatever caused it. A leader that fails while Acquire waits is
// such a cause; pass [WithRetry] to keep waiting at the next leader.
//
// Acquire returns within the wait (see [WithWait]) plus 5 s for the transport, and within 500 ms after ctx
// is done.
func (c *Client) Acquire(ctx context.Context, key string, opts ...AcquireOption) (lock *Lock, err error) {
	t := c.getTicket()
	c.start(ctx, t, key, opts)
	for lock == nil && err == nil { // repeats only after retryLateGrant
		select {
		case <-t.call.done:
		case <-ctx.Done():
			t.abandon(ctx.Err())
			<-t.call.done
		}
		if lock = t.acceptHandoff(ctx); lock == nil {
			lock, err = t.collect(ctx)
		}
	}
	if lock != nil {
		c.putTicket(t)
	}
	return lock, err
}
