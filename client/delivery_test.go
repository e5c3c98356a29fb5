package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// A grant that arrives just before the deadline but is collected after it is released by its token, and the
// result is indeterminate. The session stays open.
func TestGrantCollectedAfterDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ticket := cl.Submit("k", WithWait(time.Second), WithLease(10*time.Second))
		a := p.expect(wire.OpAcquire)
		p.expectQuiet(5 * time.Second)
		p.grant(a, 5)
		synctest.Wait()
		<-ticket.Done()
		time.Sleep(1001 * time.Millisecond) // the deadline passes before Result is called
		l, err := ticket.Result()
		if l != nil {
			t.Fatal("delivered after the deadline")
		}
		wantErr(t, err, ErrIndeterminate)
		rel := p.expect(wire.OpRelease)
		if rel.Token != 5 {
			t.Fatalf("sent %+v", rel)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		if err := pinged(cl, p); err != nil {
			t.Errorf("the session was closed: %v", err)
		}
	})
}

// A timely Timeout or Busy reply stays definite, however late it is collected.
func TestDefiniteRepliesCollectedLate(t *testing.T) {
	for op, want := range map[wire.Op]error{wire.OpTimeout: ErrTimeout, wire.OpBusy: ErrBusy} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t, "a:1")
			cl, p := w.open()
			ticket := cl.Submit("k", WithWait(time.Second))
			p.reply(wire.Reply{Op: op, Owner: p.expect(wire.OpAcquire).Owner})
			time.Sleep(time.Minute)
			_, err := ticket.Result()
			wantErr(t, err, want)
			if errors.Is(err, ErrIndeterminate) {
				t.Errorf("%v: want a definite error", err)
			}
		})
	}
}

// A grant that is never collected is released at the deadline.
func TestUncollectedGrantIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		cl.Submit("k", WithWait(time.Second), WithLease(10*time.Second))
		p.grant(p.expect(wire.OpAcquire), 5)
		if rel := p.expect(wire.OpRelease); rel.Token != 5 || time.Since(begin) != 6*time.Second {
			t.Fatalf("sent %+v after %v", rel, time.Since(begin))
		}
	})
}

// A grant whose lease has nearly expired on arrival is discarded.
func TestGrantWithoutLeaseLeft(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		got := acquire(t.Context(), cl, "k", WithWait(10*time.Second), WithLease(time.Second))
		a := p.expect(wire.OpAcquire)
		time.Sleep(1500 * time.Millisecond) // on the network, not in the queue
		p.reply(wire.Reply{Op: wire.OpAcquired, Owner: a.Owner, Token: 5, WaitedMS: 300})
		if rel := p.expect(wire.OpRelease); rel.Token != 5 {
			t.Fatalf("sent %+v", rel)
		}
		wantErr(t, (<-got).err, ErrIndeterminate)
	})
}

// The caller may collect a grant before the timer that would discard it has run, so it checks the lease itself.
func TestLeaseIsCheckedWhenCollected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ticket := cl.Submit("k", WithWait(10*time.Second), WithLease(time.Second), WithoutRenewal())
		p.reply(wire.Reply{Op: wire.OpAcquired, Owner: p.expect(wire.OpAcquire).Owner, Token: 5})
		<-ticket.Done()
		cl.lock()
		cl.timers.unschedule(&ticket.call.timer)
		cl.unlock()
		time.Sleep(time.Second)
		_, err := ticket.Result()
		wantErr(t, err, ErrIndeterminate)
		if rel := p.expect(wire.OpRelease); rel.Token != 5 {
			t.Fatalf("sent %+v", rel)
		}
	})
}

func TestWaitedCountsForTheLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		got := acquire(t.Context(), cl, "k", WithWait(time.Minute), WithLease(10*time.Second), WithoutRenewal())
		a := p.expect(wire.OpAcquire)
		p.expectQuiet(40 * time.Second)
		p.reply(wire.Reply{Op: wire.OpAcquired, Owner: a.Owner, Token: 5, WaitedMS: 39_000})
		r := <-got
		if r.err != nil {
			t.Fatal(r.err)
		}
		if left := time.Until(r.lock.Expires()); left != 9*time.Second-margin(10*time.Second) {
			t.Errorf("valid for %v", left)
		}
	})
}

// A server that overstates the wait cannot extend the client's lease deadline.
func TestOverstatedWaitDoesNotExtendLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		got := acquire(t.Context(), cl, "k", WithWait(time.Minute), WithLease(10*time.Second), WithoutRenewal())
		a := p.expect(wire.OpAcquire)
		p.reply(wire.Reply{Op: wire.OpAcquired, Owner: a.Owner, Token: 5, WaitedMS: 60_000})
		r := <-got
		if r.err != nil {
			t.Fatal(r.err)
		}
		if left := time.Until(r.lock.Expires()); left != 9500*time.Millisecond {
			t.Errorf("valid for %v", left)
		}
	})
}

// The safety margin and Do's warning time are documented guarantees.
func TestMargins(t *testing.T) {
	for lease, want := range map[time.Duration][2]time.Duration{
		time.Second:      {100 * time.Millisecond, 200 * time.Millisecond},
		5 * time.Second:  {500 * time.Millisecond, time.Second},
		60 * time.Second: {500 * time.Millisecond, 2 * time.Second},
	} {
		if got := [2]time.Duration{margin(lease), warningLead(lease)}; got != want {
			t.Errorf("lease %v: %v, want %v", lease, got, want)
		}
	}
}

// The grant may have been made just before it arrived, so the key is certainly free only one lease later.
func TestTakenUntilIsTheLatestEnd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ticket := cl.Submit("k", WithLease(10*time.Second))
		a := p.expect(wire.OpAcquire)
		time.Sleep(400 * time.Millisecond) // on the network, not in the queue
		p.grant(a, 5)
		<-ticket.Done()
		granted := time.Now()
		ticket.Cancel()
		p.expect(wire.OpRelease)
		_, err := ticket.Result()
		e := new(Error)
		if !errors.As(err, &e) || !e.TakenUntil.Equal(granted.Add(10*time.Second)) {
			t.Errorf("%v: taken for %v after the grant, want 10s", err, e.TakenUntil.Sub(granted))
		}
	})
}
