package redisgateway

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

const shortestLease = wire.MinLeaseMS * time.Millisecond

// A reading is the result of one read of a key. The commands that were queued for that key when the read began share
// it, until one of them tries a change. Otherwise a connection's pollers would hold up its extensions.
type reading struct {
	lock
	confirmed bool   // by a quorum
	upTo      uint64 // the number of the connection's latest command when the read began
}

// readKey returns the state of a command's key. With confirm, it first commits a renewal that matches no grant. The
// leader that answers that has applied everything that was committed before, so the read goes to the same one.
func readKey(ctx context.Context, c *command, confirm bool) (*reading, error) {
	r := &reading{confirmed: confirm, upTo: c.conn.commands.Load()}
	var leader relay.Leader
	if confirm {
		result, err := c.send(ctx, relay.Request{Op: wire.OpKeep, Lease: shortestLease})
		err = translate(err)
		if !errors.Is(err, errConflict) { // "not held" is the expected answer
			return nil, unconfirmed(err)
		}
		leader = result.Leader
	}

	result, err := c.send(ctx, relay.Request{Op: wire.OpHolders, Leader: leader})
	if err != nil {
		return nil, translate(err)
	}
	holders, err := wire.ParsePage(result.Page)
	if err != nil {
		return nil, unavailable(err.Error())
	}

	r.lock = lockOf(holders)
	r.leader = result.Leader
	r.expires = result.SentAt.Add(time.Duration(r.ttl) * time.Millisecond) // the TTL was read after SentAt
	c.conn.srv.recent.sawToken(r.token)
	return r, nil
}

// protect renews a grant for the time that it has left, so that it can no longer be released as an orphan. The renewal
// names the lease that it replaces. So only the first of several readers changes the lease, and none aborts a WATCH
// that began after that. The others get errConflict.
func protect(ctx context.Context, c *command, l lock) error {
	left := time.Duration(min(l.ttl+1, wire.MaxLeaseMS)) * time.Millisecond // the TTL was rounded down
	_, err := c.send(ctx, relay.Request{
		Op: wire.OpShorten, Token: l.token, Lease: max(left, shortestLease), LeaseVersion: l.leaseVersion, Leader: l.leader,
	})
	if refused, ok := errors.AsType[*wire.Refusal](err); ok && refused.Code == wire.CodeBadLease { // over --max-lease
		_, err = c.send(ctx, relay.Request{Op: wire.OpKeep, Token: l.token, Lease: shortestLease})
	}

	if err == nil {
		c.conn.srv.recent.renewed(c.key, l, l.expires)
	}

	err = translate(err)
	if errors.Is(err, errUnknown) && ctx.Err() == nil {
		return errConflict // the leader has changed
	}
	return unconfirmed(err)
}
