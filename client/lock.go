package client

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

type lockState uint8

const (
	held lockState = iota
	released
	lost
)

// Lock is one grant. It is renewed in the background every third of its lease
// until it is released or lost, so it must be released even when it is not needed
// any more. Its methods may be called from any goroutine.
type Lock struct {
	c       *Client
	key     string
	token   uint64
	owner   uint64
	offer   atomic.Pointer[call] // the acquire, until its caller has the lock; see Client.offer
	watched atomic.Bool          // it has a Context
	lease   uint8                // seconds

	// Guarded by Client.mu. The small ones stand together: locks are all that a busy client allocates.
	state  lockState
	gone   bool // the servers know that it is over, or are being told
	renews bool
	danger bool          // see Hooks.Jeopardy
	runs   bool          // a function under it, which may outlast it
	timer                // of the renewal and of the end
	detail error         // why it was lost; nil = the client was closed
	end    time.Duration // when the client stops believing
	next   time.Duration // of renewals
	keep   *call         // the renewal under way
	early  func()        // called once, shortly before the end
	lostCh chan struct{}
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// margin is how long before the conservative end of its lease a lock counts as
// lost: room for clocks that differ in speed, for timers that fire late and for the
// holder to stop. The fallback clock cannot detect that a time service slows it down, by up
// to a twelfth, so there the margin has no upper bound.
func margin(lease time.Duration) time.Duration {
	if clockError() != nil {
		return lease / 10
	}
	return min(lease/10, 500*time.Millisecond)
}

// earlyBy is how long before the end a function run by Do is told.
func earlyBy(lease time.Duration) time.Duration { return min(lease/5, 2*time.Second) }

// hold makes a lock of a grant. Needs c.mu.
func (c *Client) hold(k *call, end time.Duration) *Lock {
	l := &Lock{
		c: c, key: k.key, token: k.reply.Token, owner: k.owner, lease: k.lease, renews: k.renew, end: end,
		next: k.leaseEnd() - seconds(k.lease)*2/3,
	}
	l.what = l
	c.locks[l.token] = l
	l.arm()
	return l
}

// Key is the key that is held.
func (l *Lock) Key() string { return l.key }

// Token is the fencing token: it rises with each grant of any key. Hand it to
// what the lock protects, so that late writers can be turned away.
func (l *Lock) Token() uint64 { return l.token }

// Owner is the correlation number of the acquire that got this grant, as
// operators see it. It is no authority over anything.
func (l *Lock) Owner() uint64 { return l.owner }

// Lease is how long the servers protect the lock after its latest renewal.
func (l *Lock) Lease() time.Duration { return seconds(l.lease) }

// Expires is when the client stops believing in the lock unless it is renewed
// before. It lies before the time at which the servers may grant it to another.
// Ask anew instead of keeping the answer: a time.Time does not count suspension.
func (l *Lock) Expires() time.Time {
	now := time.Now() // before the client's clock: a pause in between makes the answer too early
	l.c.lock()
	defer l.c.unlock()
	left := l.end - l.c.now()
	if l.state != held {
		left = min(left, 0)
	}
	return now.Add(left)
}

// Lost is closed when the lock is not known to be held any longer: its lease
// ran out without a renewal, the servers say that it is over, or the client was
// closed. It is not closed by Release.
func (l *Lock) Lost() <-chan struct{} {
	l.c.lock()
	defer l.c.unlock()
	if l.lostCh == nil {
		l.lostCh = make(chan struct{})
		if l.state == lost {
			close(l.lostCh)
		}
	}
	return l.lostCh
}

// Err is nil while the lock is held, ErrReleased after Release, and otherwise
// ErrLost or ErrClosed. Unlike Lost it reads the clock, so it is right at once
// in a process that has been frozen.
func (l *Lock) Err() error {
	l.c.lock()
	defer l.c.unlock()
	l.look(l.c.now())
	return l.over()
}

// Context ends when the lock is lost or released; context.Cause tells which:
// ErrReleased, ErrLost or ErrClosed. It has no deadline, because renewals move
// the end, and does not end with the context that was given to Acquire: Do gives its
// function one that ends with either.
func (l *Lock) Context() context.Context {
	l.c.lock()
	defer l.c.unlock()
	if l.ctx == nil {
		l.watched.Store(true)
		l.ctx, l.cancel = context.WithCancelCause(context.WithValue(context.Background(), tokenKey{}, l.token))
		if l.state != held {
			cancel, over := l.cancel, l.over()
			l.c.later(func() { cancel(over) })
		}
	}
	return l.ctx
}

// look loses a lock whose end has passed. Needs c.mu.
func (l *Lock) look(now time.Duration) {
	if l.state == held && now >= l.end {
		l.lose(errLeaseOver)
	}
}

// lose ends the lock because it can no longer be believed in. Needs c.mu.
func (l *Lock) lose(why error) {
	l.detail = why
	l.finish(lost)
	l.c.say(slog.LevelWarn, "lock lost", "key", l.key, "token", l.token, "reason", why)
}

// finish ends the lock, once. Needs c.mu.
func (l *Lock) finish(how lockState) {
	if l.state != held {
		return
	}
	c := l.c
	l.state = how
	isLost, over := how == lost, l.over()
	if l.lostCh != nil && isLost {
		close(l.lostCh)
	}
	if f := c.cfg.hooks.Lost; f != nil && isLost {
		why := l.why()
		c.news(func() { f(l, why) })
	}
	delete(c.locks, l.token)
	c.unschedule(&l.timer)
	if cancel := l.cancel; cancel != nil {
		c.later(func() { cancel(over) })
	}
	if early := l.early; early != nil && isLost {
		c.later(early)
	}
	l.early = nil
}

// warn has f called once when the lock nears its end, or is lost, for a function that now begins.
func (l *Lock) warn(f func()) {
	l.c.lock()
	defer l.c.unlock()
	if l.state != held {
		l.c.later(f)
		return
	}
	l.early, l.runs = f, true
	l.arm()
}

// over is what Err says. Needs c.mu.
func (l *Lock) over() error {
	switch {
	case l.state == held:
		return nil
	case l.state == released:
		return ErrReleased
	case l.detail == nil:
		return ErrClosed
	}
	return ErrLost
}

// why says why a lock is over. Needs c.mu.
func (l *Lock) why() error {
	if l.detail != nil {
		return joined{l.over(), l.detail}
	}
	return l.over()
}

// notHeld is the error of a keep of a lock that is over. Needs c.mu.
func (l *Lock) notHeld() error { return newError("keep", l.key, ErrNotHeld, l.why()) }

// Release gives the lock back and ends its Context at once. It tries for 5 s,
// through whatever leader there is; when ctx or that time ends first, Release returns and the
// trying goes on in the background, for as long as the lease runs.
//
// nil: the grant was ended by this call. ErrNotHeld: the lock was over before: lost
// or already released. ErrUnavailable: nothing was sent. ErrIndeterminate: it may
// have been released. In all cases the lock must not be believed in any more, and
// the key is free at the latest when its lease ends.
//
// A release may have to be repeated, and when the first try was executed but its
// answer was lost the second finds nothing to release. Within the lease only this
// call can have ended the grant, but for an operator or somebody else with its token, so
// that counts as nil; later it is ErrNotHeld, because the lease may have run out before,
// with the cause ErrRepeated.
func (l *Lock) Release(ctx context.Context) error {
	start := l.c.now()
	err := l.release(ctx, start)
	l.c.report(wire.OpRelease, l.key, start, err)
	return err
}

func (l *Lock) release(ctx context.Context, now time.Duration) error {
	c := l.c
	t := c.borrow()
	k := t.call.asRelease(l.key, l.token, now, now+transport)
	k.c, k.lock = c, l
	if l.watched.Load() {
		c.beginNow(k) // its context ends at once, not when a writer gets a core
	} else {
		c.post(k)
	}
	err := c.await(ctx, k)
	if err == nil {
		c.reuse(t)
	} else if errors.Is(err, ErrNotHeld) && k.repeated && k.settledAt < k.horizon { // it is settled: these stay
		return nil
	}
	return err
}

// letGo ends the lock and submits its release. Needs c.mu.
func (l *Lock) letGo(k *call) {
	c := l.c
	if l.look(k.start); l.state != held {
		if l.state == lost && !l.gone && !c.closed {
			// The servers may protect it for a moment more; nobody needs that.
			l.gone = true
			c.giveBack(l.key, l.token, k.deadline)
		}
		k.turnAway(ErrNotHeld, l.why())
		return
	}
	k.horizon = l.end
	l.finish(released)
	if l.cancel == nil {
		c.submit(k)
		return
	}
	c.afterTelling(func() { c.submit(k) })
}
