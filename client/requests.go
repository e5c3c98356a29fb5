package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// State is the state of a key as applied on the leader. If the key has several holders, it describes the
// oldest; [Client.Holders] lists them all. See [Client.Query].
type State struct {
	Token     uint64        // fencing token of the holder; 0 if the key is free
	Owner     uint64        // correlation ID of the holder's acquire
	Remaining time.Duration // remaining lease, rounded down to milliseconds
	Waiters   int           // number of queued acquires
}

// Query returns the state of key, waiting up to 5 s for a leader. The result may be stale by the time it is
// returned, so never enter a critical section based on it. The possible errors are [ErrUnavailable],
// [ErrRefused], [ErrClosed] and ctx.Err().
func (c *Client) Query(ctx context.Context, key string) (State, error) {
	k := &call{op: wire.OpQuery, key: key, attemptTimeout: maxAttemptTimeout}
	if err := c.request(ctx, k, wire.ValidKey(key)); err != nil {
		return State{}, err
	}
	r := &k.reply
	return State{
		Token: r.Token, Owner: r.Holder, Remaining: milliseconds(r.RemainingMS), Waiters: int(r.Waiters),
	}, nil
}

// Ping waits up to 5 s for a reply from the leader. It returns the same errors as [Client.Query].
func (c *Client) Ping(ctx context.Context) error {
	return c.request(ctx, &call{op: wire.OpPing, attemptTimeout: maxAttemptTimeout}, nil)
}

// ReleaseToken releases the grant identified by key and token, for callers that have no [Lock]. Like
// [Lock.Release], it waits up to 5 s and returns the same errors, except that it always returns
// [ErrNotHeld] if a retry finds the grant gone. That error also matches [ErrRepeated], because an earlier
// attempt whose reply was lost may have released the grant. After those 5 s it is not retried in the background,
// so call it again after [ErrUnavailable] or [ErrIndeterminate].
//
// If this client has a Lock for the grant, that Lock is lost immediately.
func (c *Client) ReleaseToken(ctx context.Context, key string, token uint64) error {
	return c.ReleaseTokenAfter(ctx, key, token, 0)
}

// ReleaseTokenAfter is like [Client.ReleaseToken], but the key stays taken for d; see [Lock.ReleaseAfter].
func (c *Client) ReleaseTokenAfter(ctx context.Context, key string, token uint64, d time.Duration) error {
	return c.releaseByToken(ctx, grantRef{key: key, token: token}, d)
}

// releaseByToken is ReleaseTokenAfter. A grant without a generation belongs to the current cluster.
func (c *Client) releaseByToken(ctx context.Context, g grantRef, d time.Duration) error {
	argErr := cmp.Or(checkDelay(d), wire.ValidKey(g.key))
	if argErr == nil {
		c.markEnded(g.key, g.token, errReleasedByToken) // otherwise its holder would keep working
	}

	now := c.now()
	return c.request(ctx, new(call).asRelease(g, now+max(d, 0), now, now+transportTimeout), argErr)
}

// KeepToken renews the grant identified by key and token once, for callers that have no [Lock]. The lease
// restarts with the given length (1 s to 24 h, rounded up to whole seconds), but a longer remaining lease is
// never shortened. A length of 0 stands for the grant's own: that of its acquire or its last renewal. KeepToken waits
// up to 5 s and returns the same errors as [Lock.Keep].
//
// The result is the time at which the caller must consider the lock lost. As with [Lock.Expires], it does
// not account for system suspend. If this client has a Lock for the grant, that Lock is extended to the
// same time.
func (c *Client) KeepToken(ctx context.Context, key string, token uint64, lease time.Duration) (time.Time, error) {
	start := c.now()
	k, err := c.keepToken(ctx, key, token, lease, start)
	c.reportDone(wire.OpKeep, key, start, err)
	if err != nil {
		if errors.Is(err, ErrNotHeld) {
			c.markEnded(key, token, errNotHolder)
		}
		return time.Time{}, err
	}

	end := leaseDeadline(k.sentAt, k.lease)
	c.lock()
	defer c.unlock()
	if l := c.lockOf(key, token); l != nil && l.generation == k.generation {
		// Check first, so that a reply after the lease deadline does not revive the lock.
		l.checkExpiry(c.now())
		if l.state == held {
			l.validUntil = max(l.validUntil, end)
			l.arm()
		}
	}
	return time.Now().Add(end - c.now()), nil
}

// keepToken sends the requests of KeepToken, and returns the renewal.
func (c *Client) keepToken(ctx context.Context, key string, token uint64, lease, start time.Duration) (k *call, err error) {
	if lease == 0 {
		lease, err = c.ownLease(ctx, key, token, start)
		if err != nil {
			return nil, err
		}
	}

	k = &call{op: wire.OpKeep, key: key, token: token, lease: wholeSeconds(lease), attemptTimeout: attemptTimeoutFor(lease), start: start}
	return k, c.roundTrip(ctx, k, cmp.Or(checkLease(lease), wire.ValidKey(key)))
}

// ownLease returns the lease of a grant, or DefaultLease if the leader does not list it. A listing may be stale, so only
// the renewal can show that the grant has ended. This is the rule own-lease in wire/PROTOCOL.md.
func (c *Client) ownLease(ctx context.Context, key string, token uint64, start time.Duration) (time.Duration, error) {
	k := &call{op: wire.OpHolders, key: key, selector: selector{after: token - 1}, attemptTimeout: maxAttemptTimeout, start: start}
	err := c.roundTrip(ctx, k, wire.ValidKey(key))
	if e, ok := errors.AsType[*Error](err); ok {
		e.Op = opName(wire.OpKeep)
	}
	if err != nil {
		return 0, err
	}

	page, _ := wire.ParsePage(k.reply.Text) // an invalid page lists nothing
	isListed := len(page) > 0 && page[0].Token == token && !page[0].Released
	if !isListed {
		return DefaultLease, nil
	}
	return max(milliseconds(page[0].LeaseMS), MinLease), nil
}

// request submits a retryable call and waits for its outcome. If argErr is not nil, the arguments are
// invalid and the call fails with ErrRefused instead.
func (c *Client) request(ctx context.Context, k *call, argErr error) error {
	k.start = c.now()
	err := c.roundTrip(ctx, k, argErr)
	c.reportDone(k.op, k.key, k.start, err)
	return err
}

// roundTrip is request without the hook. The caller has set k.start.
func (c *Client) roundTrip(ctx context.Context, k *call, argErr error) error {
	if argErr != nil {
		return newError(opName(k.op), k.key, ErrRefused, argErr)
	}
	if err := ctx.Err(); err != nil && !k.outlivesContext() {
		return newError(opName(k.op), k.key, err, nil)
	}

	k.deadline = max(k.start, k.waitEnd) + transportTimeout // only a long poll has a waitEnd
	k.done = make(chan struct{})
	c.lock()
	if c.closed {
		c.unlock()
		return newError(opName(k.op), k.key, ErrClosed, nil)
	}
	k.generation = cmp.Or(k.generation, c.generation) // a call for a Lock has that lock's already
	c.submit(k)
	c.unlock()

	return c.await(ctx, k)
}

// outlivesContext reports whether the call proceeds after its context is done. A release does, unless a gateway
// relays it: that caller knows its lock by the value, and may go on using it through another gateway.
func (k *call) outlivesContext() bool { return k.op == wire.OpRelease && k.relay == nil }

// await waits for the outcome of a retryable call or for ctx. If ctx is done first, the call is dropped, unless it
// outlives its context.
func (c *Client) await(ctx context.Context, k *call) error {
	select {
	case <-k.done:
	case <-ctx.Done():
		ctxErr := ctx.Err() // outside c.mu: a custom context may call into this client
		c.lock()
		defer c.unlock()
		if k.state == settled {
			c.afterUnlock(func() { <-k.done }) // drain the signal, or it would wake the next user of the pooled call
			break
		}
		if k.outlivesContext() {
			return newError("release", k.key, ErrIndeterminate, ctxErr)
		}
		c.dropCall(k, ctxErr)
	}
	return k.failure(0) // the time is used only for acquires
}

// dropCall settles a retryable call whose outcome is no longer wanted, for the reason why. Requires c.mu.
func (c *Client) dropCall(k *call, why error) {
	if k.state != possiblySent {
		var cause error
		if !c.anyUsable() {
			cause = c.whyNoLeader()
		}
		k.settleUnsent(why, cause)
		return
	}

	if k.waitSent > 0 {
		k.session.cancel(k.owner) // frees the server's watcher
	}
	k.session.drop(k)
	if k.readOnly() {
		k.settle(why, nil) // not ErrUnavailable: the cluster may be healthy
	} else {
		k.settleUnanswered(why)
	}
}

// markEnded calls Lock.markEnded if this client has a Lock for the grant.
func (c *Client) markEnded(key string, token uint64, why error) {
	c.lock()
	defer c.unlock()
	if l := c.lockOf(key, token); l != nil {
		l.markEnded(why)
	}
}
