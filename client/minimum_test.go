package client

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/holdfast-lock/holdfast/wire"
)

// waysToAcquire are the calls that return a lock on "k".
var waysToAcquire = map[string]func(context.Context, *Client, ...AcquireOption) (*Lock, error){
	"Acquire": func(ctx context.Context, cl *Client, opts ...AcquireOption) (*Lock, error) {
		return cl.Acquire(ctx, "k", opts...)
	},
	"Submit": func(ctx context.Context, cl *Client, opts ...AcquireOption) (*Lock, error) {
		ticket := cl.Submit("k", opts...)
		defer context.AfterFunc(ctx, ticket.Cancel)()
		return ticket.Result()
	},
	"AcquireAll": func(ctx context.Context, cl *Client, opts ...AcquireOption) (*Lock, error) {
		locks, err := cl.AcquireAll(ctx, []string{"k"}, opts...)
		if err != nil {
			return nil, err
		}
		return locks.All()[0], nil
	},
}

// eachWay runs f for every way to acquire, with the acquire of a lease of 6 s and a minimum of 60 s unanswered.
func eachWay(t *testing.T, opt AcquireOption, f func(*testing.T, *peer, wire.Request, <-chan acquireResult)) {
	for name, way := range waysToAcquire {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cl, p, _ := openExact(t)
				result := make(chan acquireResult, 1)
				go func() {
					l, err := way(t.Context(), cl, WithLease(6*time.Second), WithAtLeast(time.Minute), opt)
					result <- acquireResult{l, err}
				}()
				f(t, p, p.expect(wire.OpAcquire), result)
			})
		})
	}
}

func TestFirstLeaseCoversTheMinimum(t *testing.T) {
	eachWay(t, AcquireOption{}, func(t *testing.T, p *peer, a wire.Request, result <-chan acquireResult) {
		if a.Lease != 60 || a.Wait != 20 {
			t.Fatalf("%+v", a)
		}
		p.grant(a, 7)
		lock := (<-result).lock
		if left := time.Until(lock.Expires()); left != time.Minute-margin(time.Minute) || lock.Lease() != 6*time.Second {
			t.Errorf("%v left of a lease of %v", left, lock.Lease())
		}
		if next := p.expect(wire.OpKeep); next.Lease != 6 {
			t.Errorf("a renewal extends the minimum: %+v", next)
		}
		background(func() error { return lock.Release(t.Context()) })
		if release := p.expect(wire.OpReleaseAfter); release.DelayMS != 58_000 {
			t.Errorf("%+v", release)
		}
	})
}

func TestMinimumWithoutRenewal(t *testing.T) {
	eachWay(t, WithoutRenewal(), func(t *testing.T, p *peer, a wire.Request, result <-chan acquireResult) {
		p.grant(a, 7)
		lock := (<-result).lock
		if p.expectQuiet(time.Minute); lock.Err() == nil {
			t.Error("the lock outlasts its minimum")
		}
	})
}

func TestMinimumRefused(t *testing.T) {
	for code, blamesMinimum := range map[wire.Code]bool{wire.CodeBadLease: true, wire.CodeBadKey: false} {
		eachWay(t, WithRetry(), func(t *testing.T, p *peer, a wire.Request, result <-chan acquireResult) {
			p.reply(wire.Reply{Op: wire.OpRefused, Owner: a.Owner, Code: code})
			if err := (<-result).err; !errors.Is(err, ErrRefused) || errors.Is(err, ErrAtLeast) != blamesMinimum {
				t.Errorf("%v: %v", code, err)
			}
		})
	}
}

func TestMinimumCountsInTakenUntil(t *testing.T) {
	eachWay(t, WithWait(0), func(t *testing.T, p *peer, _ wire.Request, result <-chan acquireResult) {
		_ = p.conn.Close()
		e, _ := errors.AsType[*Error]((<-result).err)
		if left := time.Until(e.TakenUntil); left < time.Minute {
			t.Errorf("an unseen grant is said to end in %v", left)
		}
	})
}

// The caller gets the locks during an outage. The extension of the first follows, and does not cost the lock if it is
// refused.
func TestMinimumDuringAnOutage(t *testing.T) {
	for _, answer := range []wire.Op{wire.OpKept, wire.OpRefused} {
		bubble(t, func(t *testing.T) {
			cl, p, w := openExact(t)
			var locks *Locks
			done := background(func() (err error) {
				locks, err = cl.AcquireAll(t.Context(), []string{"a", "b"}, WithLease(time.Minute), WithAtLeast(2*time.Minute), WithoutRenewal())
				return err
			})
			p.grant(p.expect(wire.OpAcquire), 1)
			p.grant(p.expect(wire.OpAcquire), 2)
			p.expect(wire.OpKeep)
			w.remove("a:1")
			_ = p.conn.Close()
			if err := <-done; err != nil {
				t.Fatal(err)
			}

			w.add("a:1")
			p = w.reconnected()
			keep := p.expect(wire.OpKeep)
			if keep.Token != 1 || keep.Lease < 110 {
				t.Errorf("%+v", keep)
			}
			p.reply(wire.Reply{Op: answer, Owner: keep.Owner, Code: map[wire.Op]wire.Code{wire.OpRefused: wire.CodeBadLease}[answer]})
			p.expectQuiet(30 * time.Second)
			if err := locks.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

// After a long wait, a grant is renewed before its delivery, which leaves time to cancel it.
func TestCancelledGrantIsNotRetried(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t)
		ctx, cancel := context.WithCancel(t.Context())
		result := acquire(ctx, cl, "k", WithWait(time.Hour), WithRetry())
		a := p.expect(wire.OpAcquireExt)
		p.expectQuiet(5 * time.Minute)
		p.reply(wire.Reply{Op: wire.OpGranted, Owner: a.Owner, Token: 7})
		p.expect(wire.OpKeep)

		cancel()
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		if synctest.Wait(); len(result) == 0 || (<-result).err == nil {
			t.Fatal("the acquire goes on after it was cancelled")
		}
		p.expectQuiet(time.Minute)
	})
}

// The minimum of the first key starts with the grant of the last, when less than that is left of its lease.
func TestMinimumOfSeveralKeys(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t)
		done := background(func() error {
			return cl.DoAll(t.Context(), []string{"a", "b"}, func(context.Context, *Locks) error { return nil },
				WithLease(time.Minute), WithAtLeast(time.Minute))
		})
		p.grant(p.expect(wire.OpAcquire), 1)
		b := p.expect(wire.OpAcquire)
		p.expectQuiet(15 * time.Second)
		p.reply(wire.Reply{Op: wire.OpAcquired, Owner: b.Owner, Token: 2, WaitedMS: 15_000})
		keep := p.expect(wire.OpKeep)
		if kept(p, keep); keep.Token != 1 || keep.Lease != 60 {
			t.Errorf("%+v", keep)
		}
		for range 2 {
			release := p.expect(wire.OpReleaseAfter)
			if p.reply(wire.Reply{Op: wire.OpReleased, Owner: release.Owner}); release.DelayMS != 60_000 {
				t.Errorf("%+v", release)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestRenewalOutlastsEveryReference(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		opened := w.opening()
		p := w.leader("a:1")
		p.pong(p.expect(wire.OpPing))
		cl := <-opened
		ref := weak.Make(cl)
		p.mustAcquire(cl, "k", 7)
		for range 4 { // more than one lease
			runtime.GC()
			kept(p, p.expect(wire.OpKeep))
		}
		ref.Value().Close()
	})
}
