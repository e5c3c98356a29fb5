package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// retryLeader is a leader that answers pings, queries and releases by itself and leaves acquires to the
// test. It fails the test if an owner is used for two acquires.
type retryLeader struct {
	attempts chan attempt
	released chan uint64
	holder   atomic.Uint64 // owner that holds orphanToken; 0 if another client holds the key
	mute     atomic.Bool   // queries are not answered
}

const orphanToken = 41

// attempt is an acquire and the connection on which it arrived.
type attempt struct {
	wire.Request
	*peer
}

func (a attempt) answer(op wire.Op) { a.reply(wire.Reply{Op: op, Owner: a.Owner}) }
func (a attempt) cut()              { _ = a.conn.Close() }

func openRetryLeader(t *testing.T, opts ...Option) (*Client, *retryLeader, *network) {
	w := newNetwork(t, "a:1")
	cl, first := w.open(opts...)
	l := &retryLeader{attempts: make(chan attempt, 10000), released: make(chan uint64, 100)}
	arrived, accept := make(chan attempt, 10000), w.nodes["a:1"].accept
	serve := func(p *peer, req wire.Request) {
		reply := wire.Reply{Op: wire.OpPong, Owner: req.Owner}
		switch {
		case req.Op == wire.OpAcquire:
			arrived <- attempt{req, p}
			return
		case req.Op == wire.OpQuery && !l.mute.Load():
			reply.Op, reply.Token, reply.Holder = wire.OpState, orphanToken, l.holder.Load()
		case req.Op == wire.OpRelease:
			l.holder.Store(0)
			l.released <- req.Token
			reply.Op = wire.OpReleased
		case req.Op != wire.OpPing:
			return
		}
		p.send(reply) // the test may have cut the connection
	}
	go first.serve(serve)
	go func() {
		for seen := map[uint64]bool{}; ; {
			select {
			case p := <-accept:
				go p.serve(serve)
			case a := <-arrived:
				if seen[a.Owner] {
					t.Errorf("owner %d was resent", a.Owner)
				}
				seen[a.Owner] = true
				l.attempts <- a
			case <-cl.stopped:
				return
			}
		}
	}()
	return cl, l, w
}

// next returns the next attempt.
func (l *retryLeader) next(t *testing.T) attempt {
	t.Helper()
	select {
	case a := <-l.attempts:
		return a
	case <-time.After(time.Minute):
		t.Fatal("no new attempt")
		return attempt{}
	}
}

func (l *retryLeader) expectNoAttempt(t *testing.T) {
	t.Helper()
	time.Sleep(time.Minute)
	if len(l.attempts) > 0 {
		t.Fatal("another attempt was made")
	}
}

func TestRetryUsesNewOwnerAndRestOfWait(t *testing.T) {
	wait := WithWait(25 * time.Second)
	for name, get := range map[string]func(*Client) error{
		"Acquire": func(cl *Client) error { _, err := cl.Acquire(context.Background(), "k", wait, WithRetry()); return err },
		"Submit":  func(cl *Client) error { _, err := cl.Submit("k", wait, WithRetry()).Result(); return err },
		"Do": func(cl *Client) error {
			return cl.Do(context.Background(), "k", func(context.Context) error { return nil }, wait)
		},
	} {
		bubble(t, func(t *testing.T) {
			var reports atomic.Int32
			cl, l, _ := openRetryLeader(t, WithHooks(Hooks{Done: func(op, _ string, _ time.Duration, _ error) {
				if op == "acquire" {
					reports.Add(1)
				}
			}}))
			done := background(func() error { return get(cl) })
			a := l.next(t)
			for _, want := range []uint8{20, 15, 10} {
				time.Sleep(5 * time.Second)
				a.cut()
				if a = l.next(t); a.Wait != want {
					t.Fatalf("%s: the new attempt waits %d s, want %d", name, a.Wait, want)
				}
			}
			a.grant(a.Request, 7)
			if err := <-done; err != nil || reports.Load() != 1 {
				t.Fatalf("%s: %v, and %d calls of Hooks.Done", name, err, reports.Load())
			}
		})
	}
}

func TestSingleAttempt(t *testing.T) {
	for _, opts := range [][]AcquireOption{nil, {WithRetry(), WithWait(0)}} {
		bubble(t, func(t *testing.T) {
			cl, l, _ := openRetryLeader(t)
			got := acquire(t.Context(), cl, "k", opts...)
			l.next(t).cut()
			l.expectNoAttempt(t)
			wantOnlyIndeterminate(t, (<-got).err)
		})
	}
}

func TestRetryBacksOffAndKeepsDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, l, _ := openRetryLeader(t)
		l.mute.Store(true)
		start := time.Now()
		got := acquire(t.Context(), cl, "k", WithWait(20*time.Second), WithRetry())
		for n := 0; ; n++ {
			select {
			case a := <-l.attempts:
				// An answered call resets the backoff of leader discovery, leaving only that of the retry.
				if err := cl.Ping(t.Context()); err != nil {
					t.Fatal(err)
				}
				a.cut()
			case r := <-got:
				wantOnlyIndeterminate(t, r.err)
				if took := time.Since(start); n < 20 || n > 90 || took < 20*time.Second || took > 25*time.Second {
					t.Fatalf("%d attempts in %v", n, took)
				}
				return
			}
		}
	})
}

// The leader has not noticed the end of the first session, and grants its acquire much later.
func TestRetryReleasesGrantToEarlierAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, l, _ := openRetryLeader(t)
		got := acquire(t.Context(), cl, "k", WithWait(time.Minute), WithRetry())
		first := l.next(t)
		first.cut()
		l.next(t).cut()
		last := l.next(t)
		time.Sleep(20 * time.Second)
		l.holder.Store(last.Owner) // its reply is in flight
		time.Sleep(2 * holderPollInterval)
		if len(l.released) > 0 {
			t.Fatal("released a grant that is not an orphan")
		}
		l.holder.Store(first.Owner)
		time.Sleep(2 * holderPollInterval)
		if len(l.released) != 1 || <-l.released != orphanToken {
			t.Fatal("the grant to the first attempt was not released")
		}
		last.reply(wire.Reply{Op: wire.OpAcquired, Owner: last.Owner, Token: 42, WaitedMS: 24000})
		if r := <-got; r.err != nil || r.lock.Token() != 42 {
			t.Fatal(r)
		}
	})
}

func TestRetryConfirmsTimeout(t *testing.T) {
	for _, earlier := range []string{"not granted", "granted after the timeout", "unknown"} {
		bubble(t, func(t *testing.T) {
			cl, l, _ := openRetryLeader(t)
			start := time.Now()
			got := acquire(t.Context(), cl, "k", WithWait(9100*time.Millisecond), WithRetry())
			first := l.next(t)
			time.Sleep(100 * time.Millisecond)
			first.cut()
			second := l.next(t)
			time.Sleep(seconds(second.Wait))
			l.mute.Store(earlier == "unknown")
			second.answer(wire.OpTimeout)
			if earlier == "granted after the timeout" {
				time.Sleep(time.Until(start.Add(9100*time.Millisecond + confirmDelay/2))) // the commit takes time
				l.holder.Store(first.Owner)
			}
			err := (<-got).err
			if took := time.Since(start); took > 9100*time.Millisecond+transportTimeout {
				t.Errorf("%s: took %v", earlier, took)
			}
			if earlier == "unknown" {
				wantOnlyIndeterminate(t, err)
			} else if !errors.Is(err, ErrTimeout) || errors.Is(err, ErrIndeterminate) || l.holder.Load() != 0 {
				t.Errorf("%s: %v, and the holder is %d", earlier, err, l.holder.Load())
			}
		})
	}
}

// A definite failure of the last attempt says nothing about an earlier one.
func TestRetryFailureStaysIndeterminate(t *testing.T) {
	for _, last := range []error{ErrUnavailable, ErrBusy, ErrClosed, context.Canceled} {
		bubble(t, func(t *testing.T) {
			cl, l, w := openRetryLeader(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			start := time.Now()
			got := acquire(ctx, cl, "k", WithRetry())
			first := l.next(t)
			if errors.Is(last, ErrUnavailable) {
				w.remove("a:1")
			}
			first.cut()
			synctest.Wait() // the call is backing off
			switch {
			case errors.Is(last, ErrBusy):
				l.next(t).answer(wire.OpBusy)
			case errors.Is(last, ErrClosed):
				cl.Close()
			case errors.Is(last, context.Canceled):
				cancel()
			}
			err := (<-got).err
			wantOnlyIndeterminate(t, err)
			var e *Error
			if !errors.As(err, &e) || e.TakenUntil.Sub(start) != DefaultWait+DefaultLease || !strings.Contains(err.Error(), last.Error()) {
				t.Errorf("after %q: %v", last, err)
			}
			l.expectNoAttempt(t)
		})
	}
}

func TestRetryAfterGrantExpiredInTransit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, l, _ := openRetryLeader(t)
		ticket := cl.Submit("k", WithLease(time.Second), WithRetry())
		a := l.next(t)
		time.Sleep(2 * time.Second)
		a.grant(a.Request, 7)
		a = l.next(t)
		a.grant(a.Request, 8)
		if lock, err := ticket.Result(); err != nil || lock.Token() != 8 || <-l.released != 7 {
			t.Fatal(lock, err)
		}
	})
}

// stallingContext delays the caller that checks it, once.
type stallingContext struct {
	context.Context
	stall *atomic.Bool
}

func (c stallingContext) Err() error {
	if c.stall.Swap(false) {
		time.Sleep(2 * time.Second)
	}
	return c.Context.Err()
}

func TestRetryAfterGrantExpiredUncollected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, l, _ := openRetryLeader(t)
		ctx := stallingContext{t.Context(), new(atomic.Bool)}
		got := acquire(ctx, cl, "k", WithLease(time.Second), WithRetry())
		a := l.next(t)
		ctx.stall.Store(true)
		a.grant(a.Request, 7)
		a = l.next(t)
		a.grant(a.Request, 8)
		if r := <-got; r.err != nil || r.lock.Token() != 8 || <-l.released != 7 {
			t.Fatal(r)
		}

		// Result must not block once Done is closed.
		ticket := cl.Submit("l", WithLease(time.Second), WithRetry())
		a = l.next(t)
		a.grant(a.Request, 9)
		l.expectNoAttempt(t)
		_, err := ticket.Result()
		wantOnlyIndeterminate(t, err)
	})
}
