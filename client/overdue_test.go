package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

// A late reply counts from when its own attempt was sent, wherever the call has got to since.
func TestLateAnswerToAnEarlierKeep(t *testing.T) {
	for name, meanwhile := range map[string]func(*network, *peer){
		"searching":             func(*network, *peer) { time.Sleep(3 * time.Second) },
		"repeated there":        func(_ *network, p *peer) { p.expect(wire.OpKeep); p.expect(wire.OpKeep) },
		"repeated on a new one": func(w *network, _ *peer) { w.leader("a:1").expect(wire.OpKeep) },
		"pong on the replaced session": func(w *network, p *peer) {
			w.leader("a:1").expect(wire.OpKeep)
			p.pong(p.expect(wire.OpPing))
			synctest.Wait()
		},
	} {
		for _, op := range []wire.Op{wire.OpKept, wire.OpNotHeld} {
			t.Run(name+"/"+string(op), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t, "a:1")
					cl, p := w.open(WithSessions(1))
					lock := p.mustAcquire(cl, "k", 7)
					first := p.expect(wire.OpKeep)
					want := time.Now().Add(DefaultLease - margin(DefaultLease))

					meanwhile(w, p)
					p.reply(wire.Reply{Op: op, Owner: first.Owner})
					synctest.Wait()
					if op == wire.OpKept && !lock.Expires().Equal(want) {
						t.Errorf("valid until %v, want %v", lock.Expires(), want)
					}
					if lost := lock.Err() != nil; lost != (op == wire.OpNotHeld) {
						t.Errorf("the lock's error is %v", lock.Err())
					}
					requireNothingOutstanding(t, cl)
				})
			})
		}
	}
}

func requireNothingOutstanding(t *testing.T, cl *Client) {
	t.Helper()
	cl.lock()
	defer cl.unlock()
	if cl.openCalls != 0 || cl.unassigned() != 0 {
		t.Errorf("%d calls are open, and %d wait for a session", cl.openCalls, cl.unassigned())
	}
	for _, s := range cl.sessions {
		if s.load != 0 || len(s.pending) != 0 || len(s.overdueAttempts) != 0 || s.draining {
			t.Errorf("a session has the load %d, %d pending calls and %d overdue attempts; draining: %v",
				s.load, len(s.pending), len(s.overdueAttempts), s.draining)
		}
	}
}

func TestAnsweredRepeatEndsTheOverdueAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, old := w.open(WithSessions(1))
		old.mustAcquire(cl, "k", 7)
		old.expect(wire.OpKeep)
		next := w.leader("a:1")
		repeat := next.expect(wire.OpKeep)
		old.expectQuiet(500 * time.Millisecond)

		kept(next, repeat)
		synctest.Wait()
		requireNothingOutstanding(t, cl)
	})
}

// After a stall that outlasts the lease, only the reply to a recent attempt gives the caller any time.
func TestKeepTokenSkipsAnExpiredAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		var end time.Time
		done := background(func() (err error) {
			end, err = cl.KeepToken(t.Context(), "k", 7, time.Second)
			return err
		})
		var attempts []wire.Request
		for begin := time.Now(); time.Since(begin) < 2*time.Second; {
			attempts = append(attempts, p.expect(wire.OpKeep))
		}
		for _, attempt := range attempts {
			kept(p, attempt)
		}
		if err := <-done; err != nil || time.Until(end) <= 0 {
			t.Errorf("valid for %v, error %v", time.Until(end), err)
		}
	})
}

// A gateway reads from the leader that has answered its renewal, because only that one is known to be up to date.
func TestRelayNamesTheLeaderThatAnswered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, old := w.open()
		results := make(chan relay.Result)
		renew := func() {
			result, _ := cl.Relay(t.Context(), relay.Request{Op: wire.OpKeep, Key: "k", Token: 7, Lease: time.Minute})
			results <- result
		}
		go renew()
		kept(old, old.expect(wire.OpKeepExt))
		want := (<-results).Leader

		go renew()
		first := old.expect(wire.OpKeepExt)
		w.leader("a:1").expect(wire.OpKeepExt)
		kept(old, first)
		if got := (<-results).Leader; got != want {
			t.Errorf("the result names %v, want %v", got, want)
		}
	})
}

func TestRelayAcceptsALatePage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		done := background(func() error {
			_, err := cl.Relay(t.Context(), relay.Request{Op: wire.OpHolders, Key: "k"})
			return err
		})
		first := p.expect(wire.OpHolders)
		time.Sleep(3 * time.Second)
		p.reply(wire.Reply{Op: wire.OpPage, Owner: first.Owner, HoldersVersion: 1, Text: []byte("[]")})
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A leader whose disk or link is slow answers each attempt after the next has been sent.
func TestSlowLeaderAnswersEveryKindOfCall(t *testing.T) {
	type call = func(context.Context, *Client, *Lock) error
	for name, test := range map[string]struct {
		request, reply wire.Op
		call           call
	}{
		"Release":      {wire.OpRelease, wire.OpReleased, func(ctx context.Context, _ *Client, l *Lock) error { return l.Release(ctx) }},
		"ReleaseToken": {wire.OpRelease, wire.OpReleased, func(ctx context.Context, cl *Client, _ *Lock) error { return cl.ReleaseToken(ctx, "k", 7) }},
		"Keep":         {wire.OpKeep, wire.OpKept, func(ctx context.Context, _ *Client, l *Lock) error { return l.Keep(ctx) }},
		"Ping":         {wire.OpPing, wire.OpPong, func(ctx context.Context, cl *Client, _ *Lock) error { return cl.Ping(ctx) }},
		"Query": {wire.OpQuery, wire.OpState, func(ctx context.Context, cl *Client, _ *Lock) error {
			_, err := cl.Query(ctx, "k")
			return err
		}},
	} {
		for _, delay := range []time.Duration{1500 * time.Millisecond, 2500 * time.Millisecond, transportTimeout - 100*time.Millisecond} {
			t.Run(fmt.Sprint(name, "/", delay), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					cl, p := newNetwork(t, "a:1").open(WithSessions(1))
					lock := p.mustAcquire(cl, "k", 7, WithLease(time.Minute))
					done := background(func() error { return test.call(t.Context(), cl, lock) })
					first := p.expect(test.request)
					time.Sleep(delay)
					p.reply(wire.Reply{Op: test.reply, Owner: first.Owner})
					if err := <-done; err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

// A late N reveals the loss of a lock, unless another attempt may have released it.
func TestLateNotHeldToARelease(t *testing.T) {
	for _, retried := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t, "a:1")
			cl, p := w.open(WithSessions(1))
			lock := p.mustAcquire(cl, "k", 7, WithLease(time.Minute))
			done := background(func() error { return lock.Release(t.Context()) })
			first := p.expect(wire.OpRelease)
			if retried {
				w.leader("a:1").expect(wire.OpRelease)
			} else {
				time.Sleep(3 * time.Second)
			}
			p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: first.Owner})
			if err := <-done; errors.Is(err, ErrNotHeld) == retried || errors.Is(err, ErrRepeated) {
				t.Errorf("retried: %v, error: %v", retried, err)
			}
		})
	}
}

// A pong queues the retry, and the reply behind it ends the call before the writer has seen that retry.
func TestCallWithAQueuedRetryIsNotReused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open(WithSessions(1))
		lock := p.mustAcquire(cl, "k", 7, WithLease(time.Minute))
		done := background(func() error { return lock.Release(t.Context()) })
		first, ping := p.expect(wire.OpRelease), p.expect(wire.OpPing)
		cl.lock()
		release := cl.sessions[0].pending[first.Owner]
		cl.unlock()

		time.Sleep(maxAttemptTimeout)
		p.pong(ping)
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: first.Owner})
		if err := <-done; err != nil || release.state != settled {
			t.Errorf("the call is in state %d, with the error %v", release.state, err)
		}
	})
}
