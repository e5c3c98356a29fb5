package client

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// arm schedules what the lock has to do next. Needs c.mu.
func (l *Lock) arm() {
	at := l.end
	if l.renews && l.keep == nil {
		at = min(at, l.next)
	}
	if l.keep != nil && !l.danger {
		at = min(at, l.keep.start+patienceFor(l.Lease()))
	}
	if l.early != nil {
		at = min(at, l.end-earlyBy(l.Lease()))
	}
	l.c.schedule(&l.timer, at)
}

// alarm renews the lock, warns of its end, or ends it.
func (l *Lock) alarm(now time.Duration) {
	if l.retract() {
		return
	}
	if l.look(now); l.state != held {
		return
	}
	if l.early != nil && now >= l.end-earlyBy(l.Lease()) {
		l.c.later(l.early)
		l.early = nil
	}
	if l.renews && l.keep == nil && now >= l.next {
		l.keep = l.renewal(now, l.end, l.renewed)
		l.c.submit(l.keep)
	}
	if l.keep != nil && !l.danger && now >= l.keep.start+patienceFor(l.Lease()) {
		l.endanger(l.overdue())
	}
	if l.state == held {
		l.arm()
	}
}

// overdue says why a renewal has had no answer yet. Needs c.mu.
func (l *Lock) overdue() error {
	why := errNoReply
	if !l.c.anyUsable() {
		why = l.c.whyNoLeader()
	}
	return newError("keep", l.key, ErrUnavailable, why)
}

// endanger tells that the lock could not be renewed in time but is not lost. Needs
// c.mu.
func (l *Lock) endanger(why error) {
	if l.danger {
		return
	}
	l.danger = true
	l.c.say(slog.LevelWarn, "lock in jeopardy: not renewed yet, still trying", "key", l.key, "token", l.token, "left", l.end-l.c.now(), "reason", why)
	if f := l.c.cfg.hooks.Jeopardy; f != nil {
		l.c.news(func() { f(l, why) })
	}
}

// safe ends that. Needs c.mu.
func (l *Lock) safe() {
	if !l.danger {
		return
	}
	l.danger = false
	l.c.say(slog.LevelInfo, "lock is safe again", "key", l.key, "token", l.token)
	if f := l.c.cfg.hooks.Safe; f != nil {
		l.c.news(func() { f(l) })
	}
}

// renewal makes a keep of this lock.
func (l *Lock) renewal(now, deadline time.Duration, then func(*call)) *call {
	return &call{
		op: wire.OpKeep, key: l.key, owner: newOwner(), token: l.token, lease: l.lease,
		start: now, deadline: deadline, patience: patienceFor(l.Lease()), then: then, lock: l,
	}
}

// renewed takes the outcome of a background renewal. Needs c.mu.
func (l *Lock) renewed(k *call) {
	l.keep = nil
	if l.state != held {
		return
	}
	now := l.c.now()
	l.kept(k, now)
	if l.state != held {
		return
	}
	if k.kind != nil {
		// The call itself has tried every way until its deadline, or was refused.
		l.next = now + patienceFor(l.Lease())/2 + rand.N(patienceFor(l.Lease())/2)
		l.endanger(k.failure(now))
	}
	l.arm()
}

// kept applies the outcome of any keep of this lock. Needs c.mu.
func (l *Lock) kept(k *call, now time.Duration) {
	if l.look(now); l.state != held {
		return // an answer after the end does not bring a lock back
	}
	switch {
	case k.kind == nil:
		l.end = max(l.end, k.sentAt+l.Lease()-margin(l.Lease()))
		if third := l.Lease() / 3; l.next > k.sentAt {
			l.next = max(l.next, k.sentAt+third)
		} else { // in step with what was due: renewals that waited for a leader would else stay together for good
			l.next += ((k.sentAt-l.next)/third + 1) * third
		}
		l.safe()
	case errors.Is(k.kind, ErrNotHeld):
		l.disown(errNotHolder)
	}
}

// disown ends the lock because the servers know that it is over, or are being told. Needs c.mu.
func (l *Lock) disown(why error) {
	l.gone = true
	l.lose(why)
}

// disown is that for a grant of which this client may have no Lock.
func (c *Client) disown(key string, token uint64, why error) {
	c.lock()
	defer c.unlock()
	if l := c.lockOf(key, token); l != nil {
		l.disown(why)
	}
}

// Keep renews the lease now: it begins anew. ErrNotHeld means that the lock is
// over, and it then counts as lost. After ErrUnavailable (nothing was sent),
// ErrIndeterminate (it may have been renewed), ErrRefused or ctx's error the lock
// stays as it was. Keep gives up at the lock's end.
func (l *Lock) Keep(ctx context.Context) error {
	start := l.c.now()
	err := l.keepNow(ctx, start)
	l.c.report(wire.OpKeep, l.key, start, err)
	return err
}

func (l *Lock) keepNow(ctx context.Context, now time.Duration) error {
	c := l.c
	c.lock()
	if l.look(now); l.state != held {
		defer c.unlock()
		return l.notHeld()
	}
	k := l.renewal(now, l.end, nil)
	k.done = make(chan struct{})
	k.then = func(k *call) {
		if l.state == held {
			if l.kept(k, c.now()); l.state == held {
				l.arm()
			}
		}
	}
	c.submit(k)
	c.unlock()
	err := c.await(ctx, k)
	if err == nil {
		c.lock()
		defer c.unlock()
		if l.state == lost { // the answer came after the end
			return l.notHeld()
		}
	}
	return err
}
