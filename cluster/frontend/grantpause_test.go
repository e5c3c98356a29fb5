package frontend

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

// inGrantPause runs f with a leader whose pause has a minute left. step moves its wall clock.
func inGrantPause(t *testing.T, f func(b *harness, step func(time.Duration))) {
	t.Helper()
	var offset atomic.Int64
	change := func(c *Config) {
		c.NoGrantsUntil = time.Now().Add(time.Minute)
		c.wallClock = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	}
	inBubble(t, change, func(b *harness) { f(b, func(d time.Duration) { offset.Add(int64(d)) }) })
}

func (b *harness) wantElapsed(since time.Time, want time.Duration) {
	b.t.Helper()
	if got := time.Since(since); got != want {
		b.t.Errorf("the answer came after %v, want %v", got, want)
	}
}

func TestWaitsThatOutlastAGrantPause(t *testing.T) {
	inGrantPause(t, func(b *harness, _ func(time.Duration)) {
		begin := time.Now()
		p := b.dial2()
		p.send(acquire(2, "k", 99, 9), wire.Request{Op: wire.OpCancel, Owner: 2})
		p.next(wire.OpTimeout, 2)
		b.wantElapsed(begin, 0)

		// A wait that ends together with the pause still gets its attempt, and the queue keeps its order.
		p.send(acquireExt(3, "k", 2, time.Minute), acquireExt(4, "k", 2, time.Hour), acquire(5, "k", 61, 9))
		p.send(watchFor(6, "free", 1, time.Hour))
		p.next(wire.OpGranted, 3)
		b.wantElapsed(begin, time.Minute)
		p.next(wire.OpGranted, 4)
		p.next(wire.OpTimeout, 5)
	})
}

// wantPauseBusy expects a Busy that is counted for the pause, and is the first.
func (b *harness) wantPauseBusy(p *peer, owner uint64) {
	b.t.Helper()
	p.next(wire.OpBusy, owner)
	if n := b.srv.BusyReplies()["no-grants-until"]; n != 1 {
		b.t.Errorf("%d Busy replies are counted for the pause, want 1", n)
	}
}

func TestGrantPauseDelaysBusy(t *testing.T) {
	resent := func(wait, waited time.Duration) wire.Request {
		r := acquireExt(1, "k", 1, wait)
		r.WaitedMS = uint32(waited.Milliseconds())
		return r
	}
	for _, c := range []struct {
		request wire.Request
		delay   time.Duration
	}{
		{acquire(1, "k", 0, 9), 0},
		{acquire(1, "k", 2, 9), 2 * time.Second},
		{acquire(1, "k", 59, 9), 3 * time.Second},
		{acquireExt(1, "k", 1, 1500*time.Millisecond), 1500 * time.Millisecond},
		{acquireExt(1, "k", 2, time.Minute-time.Millisecond), 3 * time.Second},
		{resent(30*time.Second, time.Second), 2 * time.Second},
		{resent(time.Second, time.Hour), 0},
	} {
		inGrantPause(t, func(b *harness, _ func(time.Duration)) {
			begin := time.Now()
			p := b.dial2()
			p.send(c.request)
			b.wantPauseBusy(p, 1)
			b.wantElapsed(begin, c.delay)
		})
	}
}

// An acquire that cannot queue is still told of the pause, and a cancel or the end of the term ends the delay.
func TestGrantPauseAnswersWithoutDelay(t *testing.T) {
	for _, allowOneWaiter := range []func(*Config){
		func(c *Config) { c.MaxWaitersPerKey = 1 },
		func(c *Config) { c.MaxWaiters = 1 },
		func(c *Config) { c.MaxInflightPerSession = 2 }, // the other slot stays free for renewals
	} {
		change := func(c *Config) {
			c.NoGrantsUntil = time.Now().Add(time.Hour)
			allowOneWaiter(c)
		}
		inBubble(t, change, func(b *harness) {
			begin := time.Now()
			p := b.dial2()
			p.send(acquire(1, "k", 30, 9), acquire(2, "k", 30, 9))
			b.wantPauseBusy(p, 2)

			p.send(wire.Request{Op: wire.OpCancel, Owner: 1})
			p.next(wire.OpTimeout, 1)

			p.send(acquire(3, "k", 30, 9))
			b.srv.Follow()
			p.next(wire.OpBusy, 3)
			b.wantElapsed(begin, 0)
		})
	}
}

func TestGrantPauseEndsDuringTheDelay(t *testing.T) {
	inGrantPause(t, func(b *harness, step func(time.Duration)) {
		p := b.dial2()
		p.send(acquire(1, "k", 30, 9), acquire(2, "k", 30, 9))
		step(time.Hour)
		p.next(wire.OpAcquired, 1)
		b.wantPauseBusy(p, 2)
	})
}

func TestGrantPauseFollowsTheWallClock(t *testing.T) {
	inGrantPause(t, func(b *harness, step func(time.Duration)) {
		p := b.dial2()
		p.send(acquire(1, "k", 61, 9), acquire(2, "k", 255, 9))
		step(-time.Hour)
		p.next(wire.OpBusy, 1)

		p.wantNoReply()
		stepped := time.Now()
		step(time.Hour)
		token := p.next(wire.OpAcquired, 2).Token
		b.wantElapsed(stepped, grantPausePoll)

		// The pause begins again, and a waiter from before it gets no handoff.
		p.send(acquire(3, "k", 5, 9))
		step(-time.Hour)
		p.send(release(4, "k", token))
		p.next(wire.OpReleased, 4)
		p.next(wire.OpBusy, 3)
		if n := b.log.ops(fsm.KindGrant); n != 1 {
			b.t.Errorf("%d grants were proposed, want 1", n)
		}
	})
}
