package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestReleaseIsRetried(t *testing.T) {
	for name, tc := range map[string]struct {
		answer wire.Op
		late   bool
		want   error
	}{
		"released by the second try":        {wire.OpReleased, false, nil},
		"released by the first try":         {wire.OpNotHeld, false, nil},
		"unknown because the lease expired": {wire.OpNotHeld, true, ErrNotHeld},
	} {
		t.Run(name, func(t *testing.T) {
			releaseTwice := func(t *testing.T, p *peer, w *network) {
				first := p.expect(wire.OpRelease)
				_ = p.conn.Close()
				p = w.leader("a:1")
				again := p.expect(wire.OpRelease)
				if again.Token != first.Token || string(again.Text) != "k" {
					t.Fatalf("sent %+v after %+v", again, first)
				}
				if tc.late {
					time.Sleep(950 * time.Millisecond)
				}
				p.reply(wire.Reply{Op: tc.answer, Owner: again.Owner})
			}
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open()
				lock := p.mustAcquire(cl, "k", 7, WithLease(time.Second), WithoutRenewal())
				done := background(func() error { return lock.Release(t.Context()) })
				releaseTwice(t, p, w)
				err := <-done
				if tc.want == nil && err != nil || tc.want != nil && !errors.Is(err, tc.want) {
					t.Errorf("%v, want %v", err, tc.want)
				}
			})
			bubble(t, func(t *testing.T) { // Do succeeds in every case: the lock was held until f returned
				w := newNetwork(t, "a:1")
				cl, p := w.open()
				done := background(func() error {
					return cl.Do(t.Context(), "k", func(context.Context) error { return nil }, WithLease(time.Second), WithoutRenewal())
				})
				p.grant(p.expect(wire.OpAcquire), 7)
				releaseTwice(t, p, w)
				if err := <-done; err != nil {
					t.Errorf("Do failed although the lock was held: %v", err)
				}
			})
		})
	}
}

func TestReleaseWithoutAnswer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7)
		other := p.mustAcquire(cl, "l", 8)
		w.set("a:1", func(n *node) { n.blackHole = true })
		begin := time.Now()
		done := background(func() error { return lock.Release(t.Context()) })
		p.expect(wire.OpRelease)
		wantErr(t, <-done, ErrIndeterminate)
		if d := time.Since(begin); d != transportTimeout {
			t.Errorf("took %v", d)
		}
		_ = p.conn.Close()
		synctest.Wait()
		wantErr(t, other.Release(t.Context()), ErrUnavailable)
	})
}

// A release continues after its context is cancelled.
func TestReleaseOutlivesItsContext(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7)
		_ = p.conn.Close()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		wantOnlyIndeterminate(t, lock.Release(ctx))
		p = w.leader("a:1")
		if rel := p.expect(wire.OpRelease); rel.Token != 7 {
			t.Errorf("sent %+v", rel)
		}
		for _, token := range []uint64{8, 9} {
			if token == 9 {
				p.mustAcquire(cl, "k", 9)
			}
			wantOnlyIndeterminate(t, cl.ReleaseToken(ctx, "k", token))
			if rel := p.expect(wire.OpRelease); rel.Token != token {
				t.Errorf("sent %+v for %d", rel, token)
			}
		}
	})
}

// The release of a lost lock is sent, and reports the loss however its wait ends.
func TestReleaseOfALostLockReportsTheLoss(t *testing.T) {
	losses := map[string]struct {
		lose  func(*Client, *peer) *Lock
		cause error
	}{
		"client closed": {cause: ErrClosed, lose: func(cl *Client, p *peer) *Lock {
			lock := p.mustAcquire(cl, "k", 7, WithRenewalUntilRelease())
			cl.Close()
			return lock
		}},
		"maximum hold time": {cause: errMaximumHold, lose: func(cl *Client, p *peer) *Lock {
			lock := p.mustAcquire(cl, "k", 7, WithRenewalUntilRelease(), WithAtMost(time.Second))
			<-lock.Lost()
			return lock
		}},
		"renewed after its expiry": {cause: errLeaseExpired, lose: func(cl *Client, p *peer) *Lock {
			lock := p.mustAcquire(cl, "k", 7, WithRenewalUntilRelease(), WithLease(3*time.Second))
			keep := p.expect(wire.OpKeep)
			for lock.Err() == nil {
				keep = p.expect(wire.OpKeep)
			}
			kept(p, keep)
			synctest.Wait()
			return lock
		}},
	}
	waits := map[string]struct {
		timeout time.Duration // of the context
		answer  wire.Op
		want    time.Duration
	}{
		"context done before": {timeout: 0, want: 0},
		"context done during": {timeout: closeTimeout / 2, want: closeTimeout / 2},
		"no answer":           {timeout: time.Hour, want: closeTimeout},
		"released":            {timeout: time.Hour, answer: wire.OpReleased},
		"not held":            {timeout: time.Hour, answer: wire.OpNotHeld},
	}
	for lossName, loss := range losses {
		for waitName, wait := range waits {
			t.Run(lossName+"/"+waitName, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					cl, p := newNetwork(t, "a:1").open()
					lock := loss.lose(cl, p)
					ctx, cancel := context.WithTimeout(t.Context(), wait.timeout)
					defer cancel()
					start := time.Now()
					done := background(func() error { return lock.Release(ctx) })
					release := p.expect(wire.OpRelease)
					if wait.answer != 0 {
						p.reply(wire.Reply{Op: wait.answer, Owner: release.Owner})
					}
					err := <-done
					took := time.Since(start)
					time.Sleep(2 * closeTimeout) // a closed client runs until the release has ended
					wantErr(t, err, ErrNotHeld, loss.cause)
					if errors.Is(err, ErrIndeterminate) || took != wait.want {
						t.Errorf("%v after %v, want a definite error after %v", err, took, wait.want)
					}
				})
			})
		}
	}
}

func TestReleaseOfAnotherToken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		done := background(func() error { return cl.ReleaseToken(t.Context(), "k", 5) })
		p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: p.expect(wire.OpRelease).Owner})
		wantErr(t, <-done, ErrNotHeld)

		kept := make(chan time.Time, 1)
		done = background(func() error {
			until, err := cl.KeepToken(t.Context(), "k", 5, 10*time.Second)
			kept <- until
			return err
		})
		p.reply(wire.Reply{Op: wire.OpKept, Owner: p.expect(wire.OpKeep).Owner})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if left := time.Until(<-kept); left != 10*time.Second-margin(10*time.Second) {
			t.Errorf("kept for %v", left)
		}
		states := make(chan State, 1)
		done = background(func() error {
			st, err := cl.Query(t.Context(), "k")
			states <- st
			return err
		})
		p.reply(wire.Reply{Op: wire.OpState, Owner: p.expect(wire.OpQuery).Owner, Token: 5, Holder: 6, RemainingMS: 1500, Waiters: 2})
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if st := <-states; st != (State{Token: 5, Owner: 6, Remaining: 1500 * time.Millisecond, Waiters: 2}) {
			t.Errorf("state %+v", st)
		}
	})
}

// Ending a grant by its token also ends this client's Lock for it.
func TestTokenOfAHeldLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7)
		done := background(func() error { return cl.ReleaseToken(t.Context(), "k", 7) })
		rel := p.expect(wire.OpRelease)
		if rel.Token != 7 || !isLost(lock) {
			t.Errorf("sent %+v; lost: %v", rel, isLost(lock))
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		if err := <-done; err != nil {
			t.Error(err)
		}
		did := background(func() error {
			return cl.Do(t.Context(), "k", func(ctx context.Context) error { <-ctx.Done(); return nil })
		})
		p.grant(p.expect(wire.OpAcquire), 9)
		synctest.Wait()
		done = background(func() error { return cl.ReleaseToken(t.Context(), "k", 9) })
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		wantErr(t, <-did, ErrNotHeld, ErrLost) // the function's context was cancelled
		if err := <-done; err != nil {
			t.Error(err)
		}
		lock = p.mustAcquire(cl, "k", 8)
		done = background(func() error {
			_, err := cl.KeepToken(t.Context(), "k", 8, 10*time.Second)
			return err
		})
		p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: p.expect(wire.OpKeep).Owner})
		wantErr(t, <-done, ErrNotHeld)
		if !isLost(lock) {
			t.Error("the lock is still valid after the server replied NotHeld")
		}
	})
}

func TestDo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		mine := errors.New("mine")
		done := background(func() error {
			return cl.Do(t.Context(), "k", func(ctx context.Context) error {
				time.Sleep(time.Second)
				if ctx.Err() != nil {
					t.Error("ended early")
				}
				return mine
			})
		})
		p.grant(p.expect(wire.OpAcquire), 4)
		begin := time.Now()
		rel := p.expect(wire.OpRelease)
		if time.Since(begin) != time.Second {
			t.Errorf("released after %v, before it was done", time.Since(begin))
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		if err := <-done; err != mine { //nolint:errorlint // exactly this
			t.Errorf("%v", err)
		}
	})
}

// If the lease expires in a process pause between the grant and the call, the function never sees a live
// context.
func TestDoWithALostLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		got := background(func() error {
			l, err := cl.Acquire(t.Context(), "k", WithLease(5*time.Second), WithoutRenewal())
			if err != nil {
				return err
			}
			time.Sleep(time.Hour)
			for range 20 {
				_, _ = l.run(t.Context(), func(ctx context.Context) error {
					if !errors.Is(context.Cause(ctx), ErrLost) {
						t.Error("started as if it held the lock")
					}
					return nil
				})
			}
			return nil
		})
		p.grant(p.expect(wire.OpAcquire), 4)
		if err := <-got; err != nil {
			t.Error(err)
		}
	})
}

// Do cancels the function's context before the lease deadline, waits for it, and only then releases.
func TestDoWarnsInTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		done := background(func() error {
			return cl.Do(t.Context(), "k", func(ctx context.Context) error {
				<-ctx.Done()
				lease := 5 * time.Second
				if d, want := time.Since(begin), lease-margin(lease)-warningLead(lease); d != want {
					t.Errorf("cancelled after %v, want %v", d, want)
				}
				if !errors.Is(context.Cause(ctx), ErrLost) {
					t.Errorf("cause %v", context.Cause(ctx))
				}
				time.Sleep(2 * time.Second) // too slow
				return ctx.Err()
			}, WithLease(5*time.Second), WithoutRenewal())
		})
		p.grant(p.expect(wire.OpAcquire), 4)
		rel := p.expect(wire.OpRelease)
		if rel.Token != 4 || time.Since(begin) < 5*time.Second {
			t.Errorf("released %d after %v", rel.Token, time.Since(begin))
		}
		wantErr(t, <-done, context.Canceled, ErrNotHeld)
	})
}

// KeepToken extends this client's Lock for the grant by the new lease, and no further.
func TestKeepTokenExtendsTheLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7, WithLease(15*time.Second), WithoutRenewal())
		time.Sleep(10 * time.Second)
		kept := background(func() error { _, err := cl.KeepToken(t.Context(), "k", 7, 15*time.Second); return err })
		p.reply(wire.Reply{Op: wire.OpKept, Owner: p.expect(wire.OpKeep).Owner, Token: 7})
		if err := <-kept; err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if lock.Err() != nil {
			t.Error(lock.Err())
		}
		time.Sleep(5 * time.Second)
		if lock.Err() == nil {
			t.Error("the lock is still valid after the renewed lease")
		}
	})
}

// The lock's context is cancelled before the release is sent, however long the cancellation takes.
func TestContextEndsBeforeTheReleaseIsSent(t *testing.T) {
	for _, release := range []func(*Lock){
		func(l *Lock) { _ = l.Release(context.Background()) },
		func(l *Lock) { l.c.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open(WithReleaseOnClose())
			l := p.mustAcquire(cl, "k", 7)
			ctx, tell := l.Context(), make(chan struct{})
			cancel := l.cancel
			l.cancel = func(why error) { <-tell; cancel(why) }
			go release(l)
			p.expectQuiet(100 * time.Millisecond)
			close(tell)
			r := p.expect(wire.OpRelease)
			if ctx.Err() == nil {
				t.Error("the release was sent before the context was cancelled")
			}
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: r.Owner})
		})
	}
}

func TestBackgroundReleasesAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		w.set("a:1", func(n *node) { n.blackHole = true })
		_ = p.conn.Close()
		synctest.Wait()
		cl.lock()
		for token := range uint64(maxBackgroundReleases + 10) {
			cl.releaseInBackground(grantRef{"k", token + 1, cl.generation, nil}, 0)
		}
		cl.unlock()
		time.Sleep(transportTimeout + time.Second)
		cl.lock()
		open := cl.openCalls
		cl.unlock()
		if open != maxBackgroundReleases {
			t.Errorf("%d releases are being retried, want %d", open, maxBackgroundReleases)
		}
		start := time.Now()
		cl.Close()
		if took := time.Since(start); took > closeTimeout {
			t.Errorf("they delayed Close by %v", took)
		}
	})
}
