package client

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func kept(p *peer, k wire.Request) { p.reply(wire.Reply{Op: wire.OpKept, Owner: k.Owner}) }

func isLost(l *Lock) bool {
	select {
	case <-l.Lost():
		return true
	default:
		return false
	}
}

func TestRenewalAtEveryThird(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		lock := p.mustAcquire(cl, "k", 7, WithLease(9*time.Second))
		for i := range 5 {
			k := p.expect(wire.OpKeep)
			if k.Token != 7 || k.Lease != 9 || string(k.Text) != "k" {
				t.Fatalf("sent %+v", k)
			}
			if d := time.Since(begin); d != time.Duration(i+1)*3*time.Second {
				t.Errorf("renewal %d after %v", i, d)
			}
			kept(p, k)
			synctest.Wait()
			if left := time.Until(lock.Expires()); left != 9*time.Second-margin(9*time.Second) {
				t.Errorf("valid for %v", left)
			}
		}
		if isLost(lock) || lock.Err() != nil || lock.Context().Err() != nil {
			t.Error("lost")
		}
	})
}

// The lock is lost before the lease can expire on the server: one lease, less the margin, after the last
// successful renewal was sent.
func TestLostAtTheConservativeEnd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		lock := p.mustAcquire(cl, "k", 7, WithLease(9*time.Second))
		ctx := lock.Context()
		k := p.expect(wire.OpKeep) // after 3 s
		time.Sleep(500 * time.Millisecond)
		kept(p, k)
		w.remove("a:1")
		_ = p.conn.Close()
		<-ctx.Done()
		if d, want := time.Since(begin), 12*time.Second-margin(9*time.Second); d != want {
			t.Errorf("lost after %v, want %v", d, want)
		}
		synctest.Wait()
		if !isLost(lock) || !errors.Is(lock.Err(), ErrLost) || !errors.Is(context.Cause(ctx), ErrLost) {
			t.Errorf("lost %v, %v, %v", isLost(lock), lock.Err(), context.Cause(ctx))
		}
		err := lock.Release(t.Context())
		wantErr(t, err, ErrNotHeld, ErrLost, errLeaseExpired)
		wantErr(t, lock.Keep(t.Context()), ErrNotHeld)
		if time.Until(lock.Expires()) > 0 {
			t.Error("expires later")
		}
	})
}

func TestNotHeldLosesTheLockAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		lock := p.mustAcquire(cl, "k", 7, WithLease(9*time.Second))
		k := p.expect(wire.OpKeep)
		p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: k.Owner})
		<-lock.Lost()
		if d := time.Since(begin); d != 3*time.Second {
			t.Errorf("after %v", d)
		}
		wantErr(t, lock.Release(t.Context()), ErrNotHeld, ErrLost, errNotHolder)
		p.expectQuiet(time.Minute) // no release is sent
	})
}

// A lock survives a leader change in the middle of its lease.
func TestRenewalAcrossLeaders(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(9*time.Second))
		k := p.expect(wire.OpKeep)
		w.remove("a:1")
		_ = p.conn.Close()
		time.Sleep(4 * time.Second) // a slow election
		w.add("a:1")
		p = w.leader("a:1")
		again := p.expect(wire.OpKeep)
		if again.Token != k.Token {
			t.Fatalf("sent %+v", again)
		}
		sent := time.Now()
		kept(p, again)
		synctest.Wait()
		if isLost(lock) || time.Until(lock.Expires()) != time.Until(sent.Add(9*time.Second-margin(9*time.Second))) {
			t.Errorf("lost %v, expires %v", isLost(lock), time.Until(lock.Expires()))
		}
		p.expect(wire.OpKeep)
	})
}

// A renewal that is waiting for a leader is dropped if the lock is released meanwhile. Otherwise, if the
// release failed, the key would stay locked for another lease.
func TestReleasedLockIsNotRenewed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(time.Minute))
		w.remove("a:1")
		_ = p.conn.Close()
		time.Sleep(21 * time.Second) // the renewal is due
		keep := background(func() error { return lock.Keep(t.Context()) })
		synctest.Wait()
		wantErr(t, lock.Release(t.Context()), ErrUnavailable)
		w.add("a:1")
		p = w.leader("a:1")
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		p.expectQuiet(time.Minute)
		wantErr(t, <-keep, ErrNotHeld, ErrReleased)
	})
}

// An unanswered renewal is retried on another session before the lease expires.
func TestRenewalLeavesASilentSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(3*time.Second))
		p.expect(wire.OpKeep) // after 1 s
		go p.serve(func(*peer, wire.Request) {})
		begin := time.Now()
		q := w.leader("a:1")
		kept(q, q.expect(wire.OpKeep))
		synctest.Wait()
		if isLost(lock) || time.Since(begin) > time.Second {
			t.Errorf("lost %v after %v", isLost(lock), time.Since(begin))
		}
	})
}

func TestWithoutRenewal(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(3*time.Second), WithoutRenewal())
		p.expectQuiet(2 * time.Second)
		done := background(func() error { return lock.Keep(t.Context()) })
		kept(p, p.expect(wire.OpKeep))
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if left := time.Until(lock.Expires()); left != 3*time.Second-margin(3*time.Second) {
			t.Errorf("valid for %v", left)
		}
		<-lock.Lost()
		// A release is still sent, because the cluster may keep the grant a little longer.
		done = background(func() error { return lock.Release(t.Context()) })
		if rel := p.expect(wire.OpRelease); rel.Token != 7 {
			t.Errorf("sent %+v", rel)
		}
		wantErr(t, <-done, ErrNotHeld, ErrLost)
	})
}

// During a suspend Go's timers stop but the client's clock runs. Err reports the loss immediately, and the
// timer follows.
func TestSuspension(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var slept atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration { return clock() + time.Duration(slept.Load()) }))
		first := p.mustAcquire(cl, "k", 7, WithLease(20*time.Second))
		second := p.mustAcquire(cl, "l", 8, WithLease(20*time.Second))
		slept.Store(int64(time.Hour))
		begin := time.Now()
		if err := first.Err(); !errors.Is(err, ErrLost) {
			t.Errorf("first Err after the suspend: %v", err)
		}
		if time.Until(second.Expires()) > 0 {
			t.Error("Expires is still in the future")
		}
		<-second.Lost()
		if d := time.Since(begin); d > pollInterval {
			t.Errorf("noticed after %v", d)
		}
	})
}

// A client that was idle during a suspend renews the locks that it acquires afterwards.
func TestIdleSuspension(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var slept atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration { return clock() + time.Duration(slept.Load()) }))
		time.Sleep(time.Minute)
		synctest.Wait()
		slept.Store(int64(10 * time.Hour))
		p.mustAcquire(cl, "k", 7, WithLease(6*time.Second))
		begin := time.Now()
		kept(p, p.expect(wire.OpKeep))
		if d := time.Since(begin); d > 3*time.Second {
			t.Errorf("renewed after %v", d)
		}
	})
}

// After a suspend, every deadline check uses the clock, even if the timer has not fired yet.
func TestSuspensionBeforeTimersFire(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var slept atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration { return clock() + time.Duration(slept.Load()) }))

		// In Ticket.collect.
		ticket := cl.Submit("k", WithWait(time.Second), WithLease(MaxLease))
		p.grant(p.expect(wire.OpAcquire), 7)
		synctest.Wait()
		slept.Add(int64(10 * time.Second))
		_, err := ticket.Result()
		wantErr(t, err, ErrIndeterminate)
		rel := p.expect(wire.OpRelease)
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})

		// When a renewal is answered.
		lock := p.mustAcquire(cl, "k", 8, WithLease(2*time.Second), WithoutRenewal())
		done := background(func() error { return lock.Keep(t.Context()) })
		keep := p.expect(wire.OpKeep)
		slept.Add(int64(1900 * time.Millisecond))
		kept(p, keep)
		wantErr(t, <-done, ErrNotHeld)

		// In the writer.
		first := acquire(t.Context(), cl, "first", WithWait(time.Minute))
		synctest.Wait() // its Write is stuck
		second := acquire(t.Context(), cl, "second", WithWait(time.Second))
		synctest.Wait()
		slept.Add(int64(2 * time.Second))
		p.grant(p.expect(wire.OpAcquire), 9)
		if r := <-first; r.err != nil {
			t.Error(r.err)
		}
		p.expectQuiet(time.Second)
		wantErr(t, (<-second).err, ErrUnavailable)
	})
}

// A process pause inside Expires does not make its result later.
func TestExpiresWithAPauseInside(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var pause atomic.Int64
		clock := testClock()
		cl, p := w.open(withClock(func() time.Duration {
			now := clock()
			time.Sleep(time.Duration(pause.Load()))
			return now
		}))
		lock := p.mustAcquire(cl, "k", 7)
		synctest.Wait()
		before := lock.Expires()
		pause.Store(int64(time.Millisecond)) // shorter than anything else sleeps
		after := lock.Expires()
		pause.Store(0)
		if !after.Equal(before) {
			t.Errorf("expires %v later", after.Sub(before))
		}
	})
}
