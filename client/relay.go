package client

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

// relayed is the part of a call that only a gateway's request has.
type relayed struct {
	relay.Request
	sentTo relay.Leader
}

// Relay makes one request on behalf of a gateway's caller, and keeps no lock for it. It returns the same errors as the
// other methods, and returns as soon as ctx ends. The request is never sent after that. Relay serves holdfast's own
// gateways; applications have no use for it.
func (c *Client) Relay(ctx context.Context, r relay.Request) (relay.Result, error) {
	if r.Op == wire.OpAcquire {
		return c.relayAcquire(ctx, r)
	}

	k := &call{
		op: r.Op, key: r.Key, token: r.Token, lease: wholeSeconds(r.Lease),
		attemptTimeout: maxAttemptTimeout, relay: &relayed{Request: r},
	}
	// The client treats these as renewals and a release. relayed.extend restores the op on the wire.
	switch r.Op {
	case wire.OpShorten, wire.OpRegrant:
		k.op = wire.OpKeep
	case wire.OpAbandon:
		k.op = wire.OpRelease
	}

	err := c.request(ctx, k, wire.ValidKey(r.Key))
	c.lock()
	defer c.unlock()
	return c.relayResult(k), err
}

// relayAcquire makes one immediate attempt. Unlike Acquire, it does not wait for the reply to a cancel.
func (c *Client) relayAcquire(ctx context.Context, r relay.Request) (relay.Result, error) {
	t := c.tickets.get()
	t.call.relay = &relayed{Request: r}
	c.start(ctx, t, r.Key, []AcquireOption{WithWait(0), WithLease(r.Lease), WithValue(r.Value), WithoutRenewal()})

	select {
	case <-t.call.done:
	case <-ctx.Done():
		t.abandon(ctx.Err(), 0)
		<-t.call.done
	}
	l, err := t.collect(ctx)

	c.lock()
	defer c.unlock()
	result := c.relayResult(&t.call.call)
	if err == nil {
		l.finish(released) // forgets the lock, and sends nothing
		c.tickets.put(t)
	}
	return result, err
}

// relayResult describes the last attempt of k, even if that failed. Requires c.mu.
func (c *Client) relayResult(k *call) relay.Result {
	return relay.Result{
		Leader: k.relay.sentTo, SentAt: time.Now().Add(k.sentAt - c.now()), Owner: k.owner, Token: k.reply.Token, Page: k.reply.Text,
	}
}

// acceptRelayed reports whether r may be sent on this session, and records the session if so. Requires c.mu.
func (s *session) acceptRelayed(r *relayed) bool {
	leader := relay.Leader{Session: s.id, Epoch: s.term.epoch}
	boundElsewhere := r.Leader != (relay.Leader{}) && r.Leader != leader
	if boundElsewhere {
		return false
	}

	r.sentTo = leader
	return true
}

// extend adds what only a gateway can ask for to a version 2 request.
func (r *relayed) extend(req *wire.Request) {
	// A gateway's lease is exact to the millisecond, so it replaces the call's whole seconds. Its parity matters too:
	// an even number of milliseconds marks the grant as never renewed. See frontend.neverRenewed.
	req.LeaseMS = wholeMilliseconds(r.Lease)
	req.LeaseVersion = r.LeaseVersion
	if r.Op == wire.OpShorten || r.Op == wire.OpRegrant || r.Op == wire.OpAbandon {
		req.Op = r.Op
	}
}

// releaseUndelivered releases a grant that its caller never had. A gateway's grant is adoptable: its caller may have
// recognized it by its value, through another gateway, which then renews it. So it is ended with OpAbandon, which the
// leader executes only if the grant was never renewed. until is the latest time at which the grant can expire.
// Requires c.mu.
func (c *Client) releaseUndelivered(g grantRef, adoptable bool, until time.Duration) {
	if !adoptable {
		c.releaseInBackground(g, 0)
		return
	}

	now := c.now()
	k := new(call).asRelease(g, 0, now, max(until, now+transportTimeout))
	k.relay = &relayed{Request: relay.Request{Op: wire.OpAbandon}}
	c.submit(k)
}
