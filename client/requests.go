package client

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// State is what a query says of a key, as the leader had applied it.
type State struct {
	Token     uint64        // 0: nobody holds it
	Owner     uint64        // correlation number of the acquire that got it
	Remaining time.Duration // of the lease, rounded down to milliseconds
	Waiters   int           // acquires in the key's queue
}

// Query asks who holds a key, for up to 5 s. It says nothing about the next
// moment: never enter a critical section because of it. The errors are
// ErrUnavailable, ErrRefused, ErrClosed and ctx's.
func (c *Client) Query(ctx context.Context, key string) (State, error) {
	k := &call{op: wire.OpQuery, key: key, patience: maxPatience}
	if err := c.request(ctx, k, wire.ValidKey(key)); err != nil {
		return State{}, err
	}
	r := &k.reply
	return State{
		Token: r.Token, Owner: r.Holder, Remaining: time.Duration(r.RemainingMS) * time.Millisecond, Waiters: int(r.Waiters),
	}, nil
}

// Ping returns when the leader has answered, within 5 s. The errors are those of
// Query.
func (c *Client) Ping(ctx context.Context) error {
	return c.request(ctx, &call{op: wire.OpPing, patience: maxPatience}, nil)
}

// ReleaseToken gives back exactly one grant, for callers that kept only its
// token, and tries for 5 s like Lock.Release. The errors are those of Release;
// ErrNotHeld is also the answer when an earlier try of this same call ended the
// grant and its answer was lost, and its text says where that may be so. A Lock that
// this client has of the grant is lost at once.
func (c *Client) ReleaseToken(ctx context.Context, key string, token uint64) error {
	c.disown(key, token, errGivenBack) // or its holder would go on
	return c.request(ctx, &call{op: wire.OpRelease, key: key, token: token, patience: maxPatience}, wire.ValidKey(key))
}

// KeepToken renews exactly one grant once: its lease begins anew, with this
// length (1 to 255 s, rounded up to whole seconds); what is left of a longer one
// is not taken away. It returns the time at which the caller must stop believing
// in it, which does not count suspension, as with Lock.Expires. A Lock that this client has of the
// grant believes in it as long. It tries for 5 s; the errors are those of Lock.Keep.
func (c *Client) KeepToken(ctx context.Context, key string, token uint64, lease time.Duration) (time.Time, error) {
	bad := checkLease(lease)
	if bad == nil {
		bad = wire.ValidKey(key)
	}
	k := &call{op: wire.OpKeep, key: key, token: token, lease: wholeSeconds(lease), patience: patienceFor(lease)}
	if err := c.request(ctx, k, bad); err != nil {
		if errors.Is(err, ErrNotHeld) {
			c.disown(key, token, errNotHolder)
		}
		return time.Time{}, err
	}
	lease = seconds(k.lease)
	end := k.sentAt + lease - margin(lease)
	c.lock()
	defer c.unlock()
	if l := c.lockOf(key, token); l != nil {
		if l.look(c.now()); l.state == held {
			l.end = max(l.end, end)
			l.arm()
		}
	}
	return time.Now().Add(end - c.now()), nil
}

// request submits a call that may be repeated, and waits for its outcome. bad says
// why its arguments cannot be sent, if so.
func (c *Client) request(ctx context.Context, k *call, bad error) error {
	k.start = c.now()
	err := c.ask(ctx, k, bad)
	c.report(k.op, k.key, k.start, err)
	return err
}

func (c *Client) ask(ctx context.Context, k *call, bad error) error {
	if bad != nil {
		return newError(opName(k.op), k.key, ErrRefused, bad)
	}
	if err := ctx.Err(); err != nil && k.op != wire.OpRelease { // which goes on without its caller
		return newError(opName(k.op), k.key, err, nil)
	}
	k.owner = newOwner()
	k.deadline = k.start + transport
	k.done = make(chan struct{})
	c.lock()
	if c.closed {
		c.unlock()
		return newError(opName(k.op), k.key, ErrClosed, nil)
	}
	c.submit(k)
	c.unlock()
	return c.await(ctx, k)
}

// await returns a repeatable call's outcome, or ctx's end. A release goes on
// without its caller; any other call is given up.
func (c *Client) await(ctx context.Context, k *call) error {
	select {
	case <-k.done:
	case <-ctx.Done():
		left := ctx.Err() // a context may be anyone's, and ask this client
		c.lock()
		defer c.unlock()
		if k.state == settled {
			c.later(func() { <-k.done }) // or it would wake who borrows the call next
			break
		}
		if k.op == wire.OpRelease {
			return newError("release", k.key, ErrIndeterminate, left)
		}
		if k.state == possiblySent {
			k.session.drop(k)
			if k.asks() {
				c.settle(k, left, nil) // which says nothing about the cluster
			} else {
				c.settleUnanswered(k, left)
			}
			break
		}
		var cause error
		if !c.anyUsable() {
			cause = c.whyNoLeader()
		}
		c.settleUnsent(k, left, cause)
	}
	return k.failure(0) // only an acquire's error has a time
}

// asRelease makes an empty call a release of exactly this token. It has no owner yet.
func (k *call) asRelease(key string, token uint64, now, deadline time.Duration) *call {
	k.op, k.key, k.token = wire.OpRelease, key, token
	k.start, k.deadline, k.patience = now, deadline, maxPatience
	return k
}
