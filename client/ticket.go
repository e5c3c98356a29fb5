package client

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Ticket is the handle of one acquire that is under way. It has exactly one
// outcome. Its methods may be called from any goroutine.
type Ticket struct {
	call call

	// Guarded by Client.mu.
	lock     *Lock // what Result has delivered
	err      error // or this
	reported bool  // to Hooks.Done
}

// Submit starts an acquire and returns at once, so that one goroutine can have
// thousands under way; each costs less than 1 KB and no goroutine. It is Acquire
// in every other respect: the same options, the same errors, the same times.
//
// A grant has to be fetched by Result. One that is not, within the wait and 5 s
// from Submit on or within its lease, is given back. A connection carries 8192
// unanswered acquires; those beyond it wait in the client (see WithSessions).
func (c *Client) Submit(key string, opts ...AcquireOption) *Ticket {
	t := &Ticket{call: call{done: make(chan struct{})}}
	c.start(context.Background(), t, key, opts)
	return t
}

// Done is closed when Result has something to return.
func (t *Ticket) Done() <-chan struct{} { return t.call.done }

// Result waits for Done and returns what Acquire would. Called again, it returns
// the same lock or error.
func (t *Ticket) Result() (*Lock, error) {
	<-t.call.done
	return t.collect(context.Background())
}

// Cancel gives the acquire up: Done is closed within half a second. Result then
// returns context.Canceled where the lock was definitely not granted, and
// ErrIndeterminate where it was or may have been; it is given back. After Result
// has returned, Cancel does nothing.
func (t *Ticket) Cancel() { t.leave(context.Canceled) }

func (t *Ticket) leave(why error) {
	c := t.call.c
	c.lock()
	defer c.unlock()
	c.leave(&t.call, why, cancelGrace)
}

// start submits the acquire of an empty ticket. One that cannot even begin has its outcome at once.
func (c *Client) start(ctx context.Context, t *Ticket, key string, opts []AcquireOption) {
	now := c.now()
	k := &t.call
	k.c, k.op, k.key, k.start = c, wire.OpAcquire, key, now
	a, err := newAcquireConfig(key, opts)
	k.immediate, k.renew, k.lease = a.wait == 0, a.renew, wholeSeconds(a.lease)
	k.horizon, k.deadline = now+a.wait, now+a.wait+transport
	left := ctx.Err() // a context may be anyone's, and ask this client
	if err == nil && left == nil {
		c.post(k)
		return
	}
	c.lock()
	defer c.unlock()
	if err != nil {
		k.turnAway(ErrRefused, err)
	} else {
		k.turnAway(left, nil)
	}
}

// collect is the delivery gate. Under the mutex it decides once between handing
// over a grant and the deadline (or the end of the context, or of the lease): a
// grant that comes too late is given back by its exact token, and the session
// that brought it goes on.
func (t *Ticket) collect(ctx context.Context) (*Lock, error) {
	k := &t.call
	c := k.c
	left := ctx.Err() // a context may be anyone's, and ask this client
	c.lock()
	defer c.unlock()
	if k.lock != nil {
		k.lock.retract()
	}
	now := c.now()
	if k.state == granted {
		switch {
		case left != nil:
			c.tooLate(k, left)
		case now >= k.deliverBy():
			c.tooLate(k, errLateGrant)
		case c.closed:
			c.tooLate(k, ErrClosed)
		default:
			c.settle(k, nil, nil)
			t.lock = c.hold(k, k.belief())
		}
	}
	if t.lock == nil && t.err == nil { // more may come to be known of a call that was given up
		t.err = k.failure(now)
	}
	if c.cfg.hooks.Done != nil && !t.reported {
		t.reported = true
		c.later(func() { c.report(k.op, k.key, k.start, t.err) })
	}
	return t.lock, t.err
}

// leaseEnd is when the servers' protection ends at the earliest: the lease began
// waited_ms after the server had read the request, and that was after sentAt.
func (k *call) leaseEnd() time.Duration {
	return k.sentAt + time.Duration(k.reply.WaitedMS)*time.Millisecond + seconds(k.lease)
}

// belief is when a lock made of this grant ends unless it is renewed. A server
// that claims a longer wait than there was does not prolong it.
func (k *call) belief() time.Duration {
	lease := seconds(k.lease)
	return min(k.leaseEnd(), k.grantedAt+lease) - margin(lease)
}

// deliverBy is when a grant becomes too late for the gate.
func (k *call) deliverBy() time.Duration { return min(k.deadline, k.belief()) }

// tooLate gives back a grant that nobody will use. Needs c.mu.
func (c *Client) tooLate(k *call, why error) {
	k.until = k.grantedAt + seconds(k.lease) // the latest end: it was made before it came
	c.giveBack(k.key, k.reply.Token, k.until)
	c.settle(k, ErrIndeterminate, why)
}
