package client

import (
	"context"
)

// TryAcquire is Acquire with one immediate attempt, which never queues: a key
// that is held gives ErrTimeout. Looking for a leader may take up to 5 s.
func (c *Client) TryAcquire(ctx context.Context, key string, opts ...AcquireOption) (*Lock, error) {
	return c.Acquire(ctx, key, append(opts[:len(opts):len(opts)], WithWait(0))...)
}

// Acquire waits for the key, in the order of arrival at the leader, and returns
// the lock. Each call is an attempt of its own: a key that this client holds
// already is waited for like any other.
//
// The errors, for errors.Is, are ErrTimeout, ErrBusy, ErrRefused, ErrUnavailable,
// ErrClosed and ctx's own error, which all mean that the lock was definitely not
// granted, and ErrIndeterminate, which means that it may have been: the caller
// must not enter the critical section, and Error.TakenUntil says how long the key
// may stay taken. It matches none of the others, whatever it was brought about by.
//
// The call takes no longer than its wait and 5 s for the transport, and ends
// within half a second after ctx.
func (c *Client) Acquire(ctx context.Context, key string, opts ...AcquireOption) (*Lock, error) {
	t := c.borrow()
	c.start(ctx, t, key, opts)
	select {
	case <-t.call.done:
	case <-ctx.Done():
		t.leave(ctx.Err())
		<-t.call.done
	}
	lock, err := t.accept(ctx), error(nil)
	if lock == nil {
		lock, err = t.collect(ctx)
	}
	if lock != nil {
		c.reuse(t)
	}
	return lock, err
}
