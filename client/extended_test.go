package client

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// openExact returns a client and a peer that shows version 2 requests as they are.
func openExact(t *testing.T, opts ...Option) (*Client, *peer, *network) {
	w := newNetwork(t, "a:1")
	cl, p := w.open(opts...)
	p.exact = true
	return cl, p, w
}

// reconnected accepts the client's next session.
func (w *network) reconnected() *peer {
	p := w.leader("a:1")
	p.exact = true
	return p
}

func (p *peer) grantSlot(x wire.Request, token uint64, slot uint32) {
	p.t.Helper()
	p.reply(wire.Reply{Op: wire.OpGranted, Owner: x.Owner, Token: token, Slot: slot})
}

// await returns the next request other than a ping, however long that takes.
func (p *peer) await(op wire.Op) wire.Request {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(MaxExtendedWait))
	req, err := p.readSkippingPings()
	if err != nil || req.Op != op {
		p.t.Fatalf("got %q, %v; want %q", byte(req.Op), err, byte(op))
	}
	return req
}

func TestChoiceOfFrame(t *testing.T) {
	extended := func(wait, lease, limit uint32, value []byte) wire.Request {
		return wire.Request{Op: wire.OpAcquireExt, WaitMS: wait, LeaseMS: lease, Limit: limit, Value: value}
	}
	for _, c := range []struct {
		opts []AcquireOption
		want wire.Request
	}{
		{[]AcquireOption{WithWait(MaxWait), WithLease(MaxLease)}, wire.Request{Op: wire.OpAcquire, Wait: 255, Lease: 255}},
		{[]AcquireOption{WithShared(), WithLimit(1), WithValue(""), WithAtLeast(MaxLease)}, wire.Request{Op: wire.OpAcquire, Wait: 30, Lease: 255}},
		{[]AcquireOption{WithAtLeast(MaxLease + 1)}, extended(30_000, 256_000, 1, nil)},
		{[]AcquireOption{WithWait(MaxWait + 1)}, extended(255_001, 15_000, 1, nil)},
		{[]AcquireOption{WithLease(MaxLease + 1)}, extended(30_000, 256_000, 1, nil)},
		{[]AcquireOption{WithWait(MaxExtendedWait), WithLease(MaxExtendedLease)}, extended(wire.MaxWaitMS, wire.MaxLeaseMS, 1, nil)},
		{[]AcquireOption{WithLimit(3), WithWait(0)}, extended(0, 15_000, 3, nil)},
		{[]AcquireOption{WithShared()}, extended(30_000, 15_000, wire.Unlimited, nil)},
		{[]AcquireOption{WithValue("é")}, extended(30_000, 15_000, 1, []byte("é"))},
	} {
		bubble(t, func(t *testing.T) {
			cl, p, _ := openExact(t)
			got := acquire(t.Context(), cl, "k", c.opts...)
			req := p.expect(c.want.Op)
			if c.want.Owner, c.want.Text = req.Owner, []byte("k"); !reflect.DeepEqual(req, c.want) {
				t.Errorf("got %+v, want %+v", req, c.want)
			}
			p.reply(wire.Reply{Op: wire.OpRefused, Owner: req.Owner, Code: wire.CodeForbidden, Text: []byte("not yours")})
			err := (<-got).err
			wantErr(t, err, ErrRefused)
			if !errors.As(err, new(*wire.Refusal)) || err.Error() != `acquire "k": not yours (forbidden)` {
				t.Error(err)
			}
		})
	}
}

func TestAlreadyWaited(t *testing.T) {
	for name, interrupt := range map[string]func(*peer, wire.Request){
		"moved":         func(p *peer, a wire.Request) { p.moved(a.Owner, "") },
		"indeterminate": func(p *peer, _ wire.Request) { _ = p.conn.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p, w := openExact(t)
			begin := time.Now()
			acquire(t.Context(), cl, "k", WithRetry())
			first := p.expect(wire.OpAcquire)
			p.expectQuiet(3 * time.Second)
			interrupt(p, first)
			p = w.reconnected()
			req, _ := p.readSkippingPings()
			for ; req.Op == wire.OpFind; req, _ = p.readSkippingPings() {
				p.alive(req)
			}
			if waited := uint32(time.Since(begin).Milliseconds()); req.Op != wire.OpAcquireExt || req.WaitedMS != waited || req.WaitMS != 30_000-waited {
				t.Errorf("%s: %+v after %d ms", name, req, waited)
			}
		})
	}
	bubble(t, func(t *testing.T) { // a call that began while there was no leader
		cl, _, w := openExact(t)
		disconnect(cl)
		acquire(t.Context(), cl, "k")
		time.Sleep(300 * time.Millisecond)
		if req := w.reconnected().expect(wire.OpAcquireExt); req.WaitedMS != 300 {
			t.Errorf("%+v", req)
		}
	})
}

func TestLongLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t)
		got := acquire(t.Context(), cl, "k", WithLease(MaxExtendedLease), WithLimit(3))
		p.grantSlot(p.expect(wire.OpAcquireExt), 7, 2)
		lock := (<-got).lock
		if lock.Slot() != 2 || Slot(lock.Context()) != 2 || Token(lock.Context()) != 7 {
			t.Errorf("slot %d, in the context %d", lock.Slot(), Slot(lock.Context()))
		}
		for _, answer := range []wire.Op{wire.OpKept, wire.OpNotHeld} {
			if margin := MaxExtendedLease - time.Until(lock.Expires()); margin < 86*time.Second || margin > 90*time.Second {
				t.Errorf("margin %v", margin)
			}
			begin := time.Now()
			keep := p.expect(wire.OpKeepExt)
			if time.Since(begin) != 85*time.Second || keep.LeaseMS != wire.MaxLeaseMS {
				t.Errorf("%+v after %v", keep, time.Since(begin))
			}
			p.reply(wire.Reply{Op: answer, Owner: keep.Owner})
			synctest.Wait()
		}
		<-lock.Lost()
	})
}

// The server's clock has fallen behind the client's by more than the lease.
func TestLongWait(t *testing.T) {
	for _, end := range []string{"kept", "broken", "cancelled", "timeout"} {
		bubble(t, func(t *testing.T) {
			cl, p, _ := openExact(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			got := acquire(ctx, cl, "k", WithWait(10*time.Minute))
			x := p.expect(wire.OpAcquireExt)
			if end == "timeout" {
				p.reply(wire.Reply{Op: wire.OpTimeout, Owner: p.await(wire.OpCancel).Owner})
				wantErr(t, (<-got).err, ErrTimeout)
				return
			}
			p.expectQuiet(5 * time.Minute)
			p.reply(wire.Reply{Op: wire.OpGranted, Owner: x.Owner, Token: 7, WaitedMS: 280_000})
			switch keep := p.expect(wire.OpKeep); end {
			case "kept":
				kept(p, keep)
				if r := <-got; r.err != nil || time.Until(r.lock.Expires()) != DefaultLease-margin(DefaultLease) {
					t.Errorf("%+v", r)
				}
				return
			case "broken":
				p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: keep.Owner})
			case "cancelled":
				cancel()
			}
			wantOnlyIndeterminate(t, (<-got).err)
			p.expect(wire.OpRelease)
		})
	}
}

func TestLongWaitOutlastsManyLeaders(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, w := openExact(t)
		got := acquire(t.Context(), cl, "k", WithWait(time.Hour))
		for range 2 * maxRedirects {
			x := p.expect(wire.OpAcquireExt)
			p.expectQuiet(10 * time.Second)
			p.moved(x.Owner, "")
			p = w.reconnected()
		}
		p.grantSlot(p.expect(wire.OpAcquireExt), 7, 0)
		if r := <-got; r.err != nil {
			t.Error(r.err)
		}
	})
}

func TestDelayedRelease(t *testing.T) {
	ctx := context.Background()
	for name, c := range map[string]struct {
		release func(*Client, *Lock) error
		held    time.Duration
		delayMS uint32
	}{
		"Release":                   {func(_ *Client, l *Lock) error { return l.Release(ctx) }, 4 * time.Second, 6000},
		"late Release":              {func(_ *Client, l *Lock) error { return l.Release(ctx) }, 10 * time.Second, 0},
		"ReleaseAfter":              {func(_ *Client, l *Lock) error { return l.ReleaseAfter(ctx, time.Hour) }, 0, 3_600_000},
		"ReleaseAfter 0":            {func(_ *Client, l *Lock) error { return l.ReleaseAfter(ctx, 0) }, 0, 0},
		"ReleaseAfter, passed":      {func(_ *Client, l *Lock) error { return l.ReleaseAfter(ctx, time.Until(time.Time{})) }, 0, 0},
		"ReleaseTokenAfter, passed": {func(cl *Client, _ *Lock) error { return cl.ReleaseTokenAfter(ctx, "k", 7, -time.Second) }, 0, 0},
		"ReleaseTokenAfter":         {func(cl *Client, _ *Lock) error { return cl.ReleaseTokenAfter(ctx, "k", 7, time.Second) }, 0, 1000},
		"Close":                     {func(cl *Client, _ *Lock) error { cl.Close(); return nil }, time.Second, 9000},
	} {
		bubble(t, func(t *testing.T) {
			cl, p, _ := openExact(t, WithReleaseOnClose())
			lock := p.mustAcquire(cl, "k", 7, WithAtLeast(10*time.Second), WithLease(time.Minute), WithWait(0))
			wantErr(t, lock.ReleaseAfter(ctx, 25*time.Hour), ErrRefused)
			p.expectQuiet(c.held)
			done := background(func() error { return c.release(cl, lock) })
			op := wire.OpReleaseAfter
			if c.delayMS == 0 {
				op = wire.OpRelease
			}
			req := p.expect(op)
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: req.Owner})
			if err := <-done; err != nil || req.DelayMS != c.delayMS || req.Token != 7 || lock.Err() == nil {
				t.Errorf("%s: %+v, %v", name, req, err)
			}
		})
	}
}

// A retried delay still ends at the same time, and a refused one does not become a plain release.
func TestDelayedReleaseIsRetriedAndRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t)
		done := background(func() error {
			return cl.Do(t.Context(), "k", func(context.Context) error { return nil }, WithAtLeast(time.Minute))
		})
		p.grant(p.expect(wire.OpAcquire), 7)
		p.expect(wire.OpReleaseAfter)
		again := p.expect(wire.OpReleaseAfter)
		if again.DelayMS != 59_000 {
			t.Errorf("%+v", again)
		}
		p.reply(wire.Reply{Op: wire.OpRefused, Owner: again.Owner, Code: wire.CodeBadDelay})
		wantErr(t, <-done, ErrRefused)
		p.expectQuiet(time.Minute)
	})
}

func TestUnusedGrantIsReleasedAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, _ := openExact(t)
		ticket := cl.Submit("k", WithLimit(2), WithAtLeast(time.Hour))
		x := p.expect(wire.OpAcquireExt)
		ticket.Cancel()
		p.expect(wire.OpCancel)
		p.grantSlot(x, 7, 1)
		_, err := ticket.Result()
		wantOnlyIndeterminate(t, err)
		if req := p.expect(wire.OpRelease); req.Token != 7 {
			t.Errorf("%+v", req)
		}
	})
}

// The server has not seen the session end, and grants the orphan minutes later.
func TestLongOrphanIsFoundLate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, w := openExact(t)
		got := acquire(t.Context(), cl, "k", WithShared(), WithWait(time.Hour), WithLease(time.Hour), WithAtLeast(time.Hour))
		x := p.expect(wire.OpAcquireExt)
		_ = p.conn.Close()
		wantOnlyIndeterminate(t, (<-got).err)
		p = w.reconnected()
		for begin := time.Now(); time.Since(begin) < 50*time.Minute; {
			p.alive(p.expect(wire.OpFind))
		}
		find := p.expect(wire.OpFind)
		p.reply(wire.Reply{Op: wire.OpState, Owner: find.Owner, Token: 7, Holder: find.Holder})
		if req := p.expect(wire.OpRelease); find.Holder != x.Owner || req.Token != 7 {
			t.Errorf("%+v, then %+v", find, req)
		}
	})
}

// The second of two indeterminate attempts is granted long after the search for its orphan has ended.
func TestRetryFindsEveryEarlierAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p, w := openExact(t)
		begin := time.Now()
		acquire(t.Context(), cl, "k", WithLimit(2), WithRetry())
		for owners := []uint64{}; time.Since(begin) < 20*time.Second; {
			switch req, _ := p.readSkippingPings(); {
			case req.Op == wire.OpRelease && req.Token == 7:
				return
			case req.Op == wire.OpAcquireExt:
				if owners = append(owners, req.Owner); len(owners) < 3 {
					_ = p.conn.Close()
					p = w.reconnected()
				}
			case time.Since(begin) > 10*time.Second && req.Holder == owners[1]:
				p.reply(wire.Reply{Op: wire.OpState, Owner: req.Owner, Token: 7, Holder: req.Holder})
			default:
				p.alive(req)
			}
		}
		t.Error("the grant was not released")
	})
}

// Attempts that tolerate each other can be granted in one commit, after the last poll of the wait.
func TestRetryReleasesAnEarlierAttemptGrantedWithTheLast(t *testing.T) {
	for _, kind := range []AcquireOption{WithLimit(3), WithShared()} {
		bubble(t, func(t *testing.T) {
			cl, p, w := openExact(t)
			got := acquire(t.Context(), cl, "k", kind, WithLease(MaxLease), WithRetry())
			first := p.expect(wire.OpAcquireExt)
			_ = p.conn.Close()
			p = w.reconnected()
			var last wire.Request
			for begin := time.Now(); time.Since(begin) < 10*time.Second; {
				req, _ := p.readSkippingPings()
				if p.alive(req); req.Op == wire.OpAcquireExt {
					last = req
				}
			}
			p.grantSlot(last, 8, 1)
			if r := <-got; r.err != nil {
				t.Fatal(r.err)
			}
			go cl.Close() // as "holdfast acquire" does
			find := p.expect(wire.OpFind)
			p.reply(wire.Reply{Op: wire.OpState, Owner: find.Owner, Token: 7, Holder: find.Holder})
			if req := p.expect(wire.OpRelease); find.Holder != first.Owner || req.Token != 7 {
				t.Errorf("%+v, then %+v", find, req)
			}
		})
	}
}
