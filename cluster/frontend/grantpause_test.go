package frontend

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/wire"
)

func (b *harness) pauseGrants(d time.Duration) {
	b.t.Helper()
	if err := b.srv.Pause(b.t.Context(), d); err != nil {
		b.t.Fatal(err)
	}
}

// inGrantPause runs f with a leader whose pause has a minute left.
func inGrantPause(t *testing.T, f func(b *harness)) {
	t.Helper()
	inBubble(t, nil, func(b *harness) {
		b.pauseGrants(time.Minute)
		f(b)
	})
}

func (b *harness) wantElapsed(since time.Time, want time.Duration) {
	b.t.Helper()
	if got := time.Since(since); got != want {
		b.t.Errorf("the answer came after %v, want %v", got, want)
	}
}

func TestWaitsThatOutlastAGrantPause(t *testing.T) {
	inGrantPause(t, func(b *harness) {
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
		inGrantPause(t, func(b *harness) {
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
		inBubble(t, allowOneWaiter, func(b *harness) {
			b.pauseGrants(time.Hour)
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
	inGrantPause(t, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 30, 9), acquire(2, "k", 30, 9))
		synctest.Wait()
		b.pauseGrants(0)
		p.next(wire.OpAcquired, 1)
		b.wantPauseBusy(p, 2)
	})
}

// A waiter from before the pause gets no handoff, and its wait ends with Busy.
func TestGrantPauseBeginsDuringAWait(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial2()
		p.send(acquire(1, "k", 0, 9), acquire(2, "k", 5, 9))
		token := p.next(wire.OpAcquired, 1).Token
		b.pauseGrants(time.Minute)

		p.send(release(3, "k", token))
		p.next(wire.OpReleased, 3)
		b.wantPauseBusy(p, 2)
		if n := b.log.ops(fsm.KindGrant); n != 1 {
			b.t.Errorf("%d grants were proposed, want 1", n)
		}
	})
}

// The table has no grant, so only the pause keeps the cluster clock running.
func TestGrantPauseOutlastsATerm(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		begin := time.Now()
		b.pauseGrants(time.Minute)
		time.Sleep(40 * time.Second)
		b.takeOver()

		p := b.dial2()
		p.send(acquire(2, "k", 0, 9), acquireExt(3, "k", 1, time.Hour))
		p.next(wire.OpBusy, 2)
		p.next(wire.OpGranted, 3)
		if took := time.Since(begin); took < time.Minute || took > 70*time.Second || b.table.PauseEnd() != 0 {
			t.Errorf("granted after %v, and the pause ends at %v", took, b.table.PauseEnd())
		}
	})
}

func TestUnresolvedPause(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		// No grant follows a pause in the log, even in the same entry.
		p := b.dial2()
		b.log.Set(true, nil)
		p.send(acquire(2, "first", 9, 9))
		synctest.Wait()
		p.send(acquireExt(3, "k", 1, time.Hour))
		go func() { _ = b.srv.Pause(b.t.Context(), time.Minute) }()
		synctest.Wait()
		b.log.Set(false, nil)
		p.next(wire.OpAcquired, 2)
		time.Sleep(time.Second)
		p.wantNoReply()

		// An end that is not executed leaves the pause, and a pause that is not executed leaves none.
		fails := func(d time.Duration) {
			b.log.Set(false, fsm.ErrNotExecuted)
			if err := b.srv.Pause(b.t.Context(), d); !errors.Is(err, ErrNotLeading) {
				t.Errorf("a rejected entry: %v", err)
			}
			b.log.Set(false, nil)
			time.Sleep(time.Second)
		}
		fails(0)
		p.wantNoReply()
		b.pauseGrants(0)
		p.next(wire.OpGranted, 3)
		fails(time.Hour)
		p.send(acquire(4, "last", 0, 9))
		p.next(wire.OpAcquired, 4)
	})
}

// Each Busy has the present time left, and no notice repeats the one before it.
func TestNoticesFollowThePause(t *testing.T) {
	inBubble(t, nil, func(b *harness) {
		p := b.dial()
		p.subscribe()
		wantBusy := func(left string) {
			t.Helper()
			p.send(acquire(2, "k", 0, 9), acquire(3, "k", 0, 9))
			if text := string(p.next(wire.OpRefused, wire.StandbyOwner).Text); !strings.Contains(text, "another "+left+" ") {
				t.Errorf("want %s left: %s", left, text)
			}
			p.next(wire.OpBusy, 2)
			p.next(wire.OpBusy, 3)
		}

		b.pauseGrants(20 * time.Second)
		wantBusy("20s")
		b.pauseGrants(3 * time.Hour)
		wantBusy("3h0m0s")
		time.Sleep(5 * time.Second)
		wantBusy("2h59m55s")
		b.pauseGrants(time.Minute)
		wantBusy("1m0s")
	})
}
