package client

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// grantAll answers every request with a success.
func grantAll(p *peer, req wire.Request) {
	switch req.Op {
	case wire.OpAcquire:
		p.grant(req, req.Owner)
	case wire.OpKeep:
		p.reply(wire.Reply{Op: wire.OpKept, Owner: req.Owner})
	case wire.OpRelease:
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: req.Owner})
	case wire.OpPing:
		p.pong(req)
	}
}

func TestMaximumHoldIsNamedInEveryForm(t *testing.T) {
	const limit = 62 * time.Second
	type job = func(context.Context) error
	keys := []string{"a", "b"}
	for name, run := range map[string]func(context.Context, *Client, job) error{
		"Do": func(ctx context.Context, cl *Client, f job) error { return cl.Do(ctx, "k", f, WithAtMost(limit)) },
		"DoAll": func(ctx context.Context, cl *Client, f job) error {
			return cl.DoAll(ctx, keys, func(ctx context.Context, _ *Locks) error { return f(ctx) }, WithAtMost(limit))
		},
		"Acquire": func(ctx context.Context, cl *Client, f job) error {
			lock, err := cl.Acquire(ctx, "k", WithAtMost(limit), WithLease(2*limit), WithoutRenewal())
			if err != nil {
				return err
			}
			_ = f(lock.Context())
			return lock.Keep(ctx)
		},
		"AcquireAll": func(ctx context.Context, cl *Client, f job) error {
			locks, err := cl.AcquireAll(ctx, keys, WithAtMost(limit))
			if err != nil {
				return err
			}
			_ = f(locks.Context())
			return locks.Err()
		},
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			go p.serve(grantAll)
			start := time.Now()
			var cause error
			result := run(t.Context(), cl, func(ctx context.Context) error {
				select {
				case <-ctx.Done():
				case <-time.After(2 * limit):
				}
				cause = context.Cause(ctx)
				return nil
			})
			if took := time.Since(start); took != limit {
				t.Fatalf("%s: the job ran for %v, want %v", name, took, limit)
			}
			for _, err := range []error{cause, result} {
				if !errors.Is(err, ErrLost) || !strings.Contains(err.Error(), "maximum hold time of 1m2s") {
					t.Errorf("%s: the error does not name the limit: %v", name, err)
				}
			}
		})
	}
}

func TestMaximumHoldBoundsExpires(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{
		time.Second:   time.Second,
		math.MaxInt64: DefaultLease - margin(DefaultLease),
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			lock := p.mustAcquire(cl, "k", 7, WithAtMost(limit))
			if left := time.Until(lock.Expires()); left != want {
				t.Errorf("with a maximum of %v, the lock expires in %v, want %v", limit, left, want)
			}
		})
	}
}

func TestCloseDoesNotWaitForAJobLongPastItsMaximum(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		go p.serve(grantAll)
		if _, err := cl.Acquire(t.Context(), "k", WithAtMost(time.Minute), WithRenewalUntilRelease()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute + DefaultLease + time.Second)
		start := time.Now()
		cl.Close()
		if took := time.Since(start); took >= closeTimeout {
			t.Errorf("Close took %v", took)
		}
	})
}

func TestMaximumHoldNeedsAUnit(t *testing.T) {
	for limit, isValid := range map[time.Duration]bool{0: true, 3600: false, time.Millisecond - 1: false, time.Millisecond: true} {
		_, err := newAcquireConfig("k", []AcquireOption{WithAtMost(limit)})
		if (err == nil) != isValid || (err != nil && !strings.Contains(err.Error(), "*time.Second")) {
			t.Errorf("%d: %v", limit, err)
		}
	}
}
