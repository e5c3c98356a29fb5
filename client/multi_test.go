package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// acquiringAll calls AcquireAll in the background and returns a function that waits for its result.
func acquiringAll(ctx context.Context, cl *Client, keys string, opts ...AcquireOption) func() (*Locks, error) {
	var locks *Locks
	done := background(func() (err error) {
		locks, err = cl.AcquireAll(ctx, strings.Split(keys, " "), opts...)
		return err
	})
	return func() (*Locks, error) { err := <-done; return locks, err }
}

func (p *peer) expectKey(op wire.Op, key string) wire.Request {
	p.t.Helper()
	req := p.expect(op)
	if string(req.Text) != key {
		p.t.Fatalf("got %q for key %q, want %q", byte(op), req.Text, key)
	}
	return req
}

// releaseTogether expects an undelayed release of each token before it answers any of them.
func (p *peer) releaseTogether(tokens ...uint64) {
	p.t.Helper()
	var got, owners []uint64
	for range tokens {
		req := p.expect(wire.OpRelease)
		got, owners = append(got, req.Token), append(owners, req.Owner)
	}
	if slices.Sort(got); !slices.Equal(got, tokens) {
		p.t.Fatalf("released %v, want %v", got, tokens)
	}
	for _, owner := range owners {
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: owner})
	}
}

func TestAcquireAllSortsKeysAndSharesOneWait(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		result := acquiringAll(t.Context(), cl, "c a b a", WithWait(10*time.Second), WithLease(time.Minute))
		for i, want := range []struct {
			key  string
			wait uint8
		}{{"a", 10}, {"b", 4}, {"c", 0}} {
			req := p.expectKey(wire.OpAcquire, want.key)
			if req.Wait != want.wait {
				t.Errorf("key %s waits %d s, want %d", want.key, req.Wait, want.wait)
			}
			if i < 2 {
				p.expectQuiet(6 * time.Second)
			}
			p.grant(req, uint64(i+1))
		}
		locks, err := result()
		if err != nil {
			t.Fatal(err)
		}
		all := locks.All()
		if len(all) != 3 || all[2].Key() != "c" || locks.Token("b") != 2 || locks.Token("bb") != 0 {
			t.Errorf("%d locks, tokens %d and %d", len(all), locks.Token("b"), locks.Token("bb"))
		}
		if locks.Err() != nil || !locks.Expires().Equal(all[0].Expires()) {
			t.Errorf("error %v, expires %v, want %v", locks.Err(), locks.Expires(), all[0].Expires())
		}
		released := background(func() error { return locks.Release(t.Context()) })
		p.releaseTogether(1, 2, 3)
		if err := <-released; err != nil || !errors.Is(locks.Err(), ErrReleased) || !errors.Is(context.Cause(locks.Context()), ErrReleased) {
			t.Errorf("Release: %v, Err: %v, cause: %v", err, locks.Err(), context.Cause(locks.Context()))
		}
		synctest.Wait()
		select {
		case <-locks.Lost():
			t.Error("Release closed Lost")
		default:
		}
	})
}

func TestAcquireAllChecksEveryKeyFirst(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		for _, keys := range [][]string{nil, {"a", "z\n"}} {
			_, err := cl.AcquireAll(t.Context(), keys)
			wantErr(t, err, ErrRefused)
		}
		_, err := cl.AcquireAll(t.Context(), []string{"a"}, WithWait(-1))
		wantErr(t, err, ErrRefused)
		p.expectQuiet(time.Second)
	})
}

func TestAcquireAllReleasesEverythingOnFailure(t *testing.T) {
	for op, want := range map[wire.Op]error{wire.OpTimeout: ErrTimeout, wire.OpBusy: ErrBusy, wire.OpCancel: context.Canceled} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			result := acquiringAll(ctx, cl, "a b c")
			p.grant(p.expect(wire.OpAcquire), 1)
			p.grant(p.expect(wire.OpAcquire), 2)
			last := p.expect(wire.OpAcquire)
			if op == wire.OpCancel {
				cancel()
				p.expect(wire.OpCancel)
				op = wire.OpTimeout
			}
			p.reply(wire.Reply{Op: op, Owner: last.Owner})
			p.releaseTogether(1, 2)
			_, err := result()
			if wantErr(t, err, want); !strings.Contains(err.Error(), `"c"`) {
				t.Errorf("%v does not name the key", err)
			}
		})
	}
}

// A timeout would promise that no key is held for the caller.
func TestAcquireAllIsIndeterminateIfAReleaseIsUnconfirmed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		result := acquiringAll(t.Context(), cl, "a b")
		p.grant(p.expect(wire.OpAcquire), 1)
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: p.expect(wire.OpAcquire).Owner})
		p.expect(wire.OpRelease)
		w.remove("a:1")
		_ = p.conn.Close()
		_, err := result()
		wantOnlyIndeterminate(t, err)
		if e := err.(*Error); e.TakenUntil.Before(time.Now().Add(DefaultLease-transportTimeout)) || !strings.Contains(e.Error(), `release of "a"`) { //nolint:errorlint // exactly this type
			t.Error(err)
		}
	})
}

// The first key is granted around the end of the wait.
func TestAcquireAllTriesEachKeyOnce(t *testing.T) {
	const wait = 300 * time.Millisecond
	for _, delay := range []time.Duration{wait - 2*time.Millisecond, wait - 1, wait, wait + 20*time.Millisecond, wait + time.Second} {
		for _, isFree := range []bool{true, false} {
			bubble(t, func(t *testing.T) {
				cl, p := newNetwork(t, "a:1").open()
				result := acquiringAll(t.Context(), cl, "a b", WithWait(wait))
				first := p.expect(wire.OpAcquire)
				p.expectQuiet(delay)
				p.grant(first, 1)

				second := p.expect(wire.OpAcquire)
				if isFree {
					p.grant(second, 2)
					if _, err := result(); err != nil {
						t.Errorf("after %v: %v", delay, err)
					}
					return
				}
				p.reply(wire.Reply{Op: wire.OpTimeout, Owner: second.Owner})
				p.releaseTogether(1)
				_, err := result()
				wantErr(t, err, ErrTimeout)
			})
		}
	}
}

func TestAcquireAllHasOneDeadline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		start := time.Now()
		result := acquiringAll(t.Context(), cl, "a b", WithWait(0), WithLease(time.Minute))
		first := p.expect(wire.OpAcquire)
		p.expectQuiet(4 * time.Second)
		p.grant(first, 1)
		second := p.expect(wire.OpAcquire)
		if p.expect(wire.OpCancel); time.Since(start) != transportTimeout {
			t.Errorf("gave up after %v", time.Since(start))
		}
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: second.Owner})
		p.releaseTogether(1)
		_, err := result()
		if wantErr(t, err, ErrUnavailable); errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v looks like the caller's deadline", err)
		}
	})
}

func TestAcquireAllRenewsWhileItWaits(t *testing.T) {
	for _, renew := range []bool{true, false} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			opts := []AcquireOption{WithLease(3 * time.Second)}
			if !renew {
				opts = append(opts, WithoutRenewal())
			}
			result := acquiringAll(t.Context(), cl, "a b", opts...)
			p.grant(p.expect(wire.OpAcquire), 1)
			second := p.expect(wire.OpAcquire)
			for range 5 {
				p.reply(wire.Reply{Op: wire.OpKept, Owner: p.expectKey(wire.OpKeep, "a").Owner})
			}
			p.reply(wire.Reply{Op: wire.OpAcquired, Owner: second.Owner, Token: 2, WaitedMS: 5000})
			if _, err := result(); err != nil {
				t.Fatal(err)
			}
			if renew {
				p.expect(wire.OpKeep)
			} else {
				p.expectQuiet(time.Minute)
			}
		})
	}
}

// loseFirstKey grants "a" and reports it lost while "b" is waiting.
func (p *peer) loseFirstKey() {
	p.t.Helper()
	p.grant(p.expectKey(wire.OpAcquire, "a"), 1)
	second := p.expectKey(wire.OpAcquire, "b")
	p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: p.expect(wire.OpKeep).Owner})
	p.expect(wire.OpCancel)
	p.reply(wire.Reply{Op: wire.OpTimeout, Owner: second.Owner})
}

func TestAcquireAllStopsWaitingWhenAKeyIsLost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		result := acquiringAll(t.Context(), cl, "a b")
		p.loseFirstKey()
		_, err := result()
		wantOnlyIndeterminate(t, err)
		wantErr(t, err, ErrLost)

		result = acquiringAll(t.Context(), cl, "a b", WithRetry())
		p.loseFirstKey()
		again := p.expectKey(wire.OpAcquire, "a")
		if again.Wait != 25 {
			t.Errorf("the second attempt waits %d s, want the remaining 25", again.Wait)
		}
		p.grant(again, 2)
		p.grant(p.expectKey(wire.OpAcquire, "b"), 3)
		if locks, err := result(); err != nil || locks.Token("a") != 2 {
			t.Fatal(locks, err)
		}
	})
}

func TestLosingOneLockLosesAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		mine := errors.New("mine")
		done := background(func() error {
			return cl.DoAll(t.Context(), []string{"b", "a"}, func(ctx context.Context, locks *Locks) error {
				<-ctx.Done()
				<-locks.Lost()
				<-locks.Context().Done()
				for _, err := range []error{context.Cause(ctx), context.Cause(locks.Context()), locks.Err()} {
					if !errors.Is(err, ErrLost) {
						t.Errorf("got %v, want ErrLost", err)
					}
				}
				if err := locks.All()[0].Err(); err != nil {
					t.Errorf("the other key is not held while f stops: %v", err)
				}
				return mine
			})
		})
		p.grant(p.expect(wire.OpAcquire), 1)
		p.grant(p.expect(wire.OpAcquire), 2)
		keeps := []wire.Request{p.expect(wire.OpKeep), p.expect(wire.OpKeep)}
		for _, keep := range keeps {
			p.reply(wire.Reply{Op: map[uint64]wire.Op{1: wire.OpKept, 2: wire.OpNotHeld}[keep.Token], Owner: keep.Owner})
		}
		p.releaseTogether(1)
		wantErr(t, <-done, mine, ErrNotHeld)
	})
}

func TestDoAllReleasesAfterAPanic(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		recovered := make(chan any, 1)
		go func() {
			defer func() { recovered <- recover() }()
			_ = cl.DoAll(t.Context(), []string{"a", "b"}, func(context.Context, *Locks) error { panic("mine") })
		}()
		p.grant(p.expect(wire.OpAcquire), 1)
		p.grant(p.expect(wire.OpAcquire), 2)
		p.releaseTogether(1, 2)
		if got := <-recovered; got != "mine" {
			t.Errorf("recovered %v", got)
		}
	})
}
