package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// handle is what Lock and Locks have in common.
type handle interface {
	Err() error
	Lost() <-chan struct{}
	Context() context.Context
	Expires() time.Time
	Release(context.Context) error
}

// firstLock returns the lock of a handle's first key.
func firstLock(h handle) *Lock {
	if set, ok := h.(*Locks); ok {
		return set.All()[0]
	}
	return h.(*Lock)
}

// renewsAfterOutage brings a:1 back, and reports whether a keep reaches it within the lease.
func (w *network) renewsAfterOutage(lease time.Duration) bool {
	var renewed atomic.Bool
	w.add("a:1")
	go func() {
		select {
		case p := <-w.nodes["a:1"].accept:
			p.serve(func(p *peer, req wire.Request) {
				p.alive(req)
				if req.Op == wire.OpKeep {
					renewed.Store(true)
				}
			})
		case <-w.t.Context().Done():
		}
	}()

	time.Sleep(lease)
	return renewed.Load()
}

// handleForms acquire one key or two.
var handleForms = map[string]func(*Client, *peer, ...AcquireOption) handle{
	"Acquire": func(cl *Client, p *peer, opts ...AcquireOption) handle { return p.mustAcquire(cl, "a", 7, opts...) },
	"AcquireAll": func(cl *Client, p *peer, opts ...AcquireOption) handle {
		var set *Locks
		done := background(func() (err error) {
			set, err = cl.AcquireAll(context.Background(), []string{"a", "b"}, opts...)
			return err
		})
		p.grant(p.expect(wire.OpAcquire), 7)
		p.grant(p.expect(wire.OpAcquire), 8)
		if err := <-done; err != nil {
			p.t.Fatal(err)
		}
		return set
	},
}

func TestLostLockIsRenewedUntilTheProgramIsTold(t *testing.T) {
	const lease = 3 * time.Second

	done, cancel := context.WithCancel(context.Background())
	cancel() // so that Keep does not wait for a leader

	// A use comes before or after the loss.
	uses := map[string]struct {
		use                     func(handle)
		tellsBefore, tellsAfter bool
	}{
		"Token":         {func(h handle) { firstLock(h).Token() }, false, false},
		"Err":           {func(h handle) { _ = h.Err() }, false, true},
		"Err of a key":  {func(h handle) { _ = firstLock(h).Err() }, false, true},
		"Keep":          {func(h handle) { _ = firstLock(h).Keep(done) }, false, true},
		"Lost":          {func(h handle) { h.Lost() }, true, true},
		"Lost of a key": {func(h handle) { firstLock(h).Lost() }, true, true},
		"Context":       {func(h handle) { h.Context() }, true, true},
		"Expires":       {func(h handle) { h.Expires() }, false, true},
	}

	for form, hold := range handleForms {
		for name, u := range uses {
			for _, when := range []string{"before", "after", "until release"} {
				t.Run(form+"/"+name+"/"+when, func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						w := newNetwork(t, "a:1")
						cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)))
						opts := []AcquireOption{WithLease(lease)}
						if when == "until release" {
							opts = append(opts, WithRenewalUntilRelease())
						}
						h := hold(cl, p, opts...)
						defer h.Release(t.Context())
						w.remove("a:1")
						_ = p.conn.Close()

						if when == "before" {
							u.use(h)
						}
						time.Sleep(10 * lease)
						if when != "before" {
							u.use(h)
						}

						told := (when == "before" && u.tellsBefore) || (when == "after" && u.tellsAfter)
						if renewed := w.renewsAfterOutage(lease); renewed == told {
							t.Errorf("renewed: %v, want %v", renewed, !told)
						}
					})
				})
			}
		}
	}
}

// inspect makes every call that can tell the program of a loss, from the given depth of nested calls.
func inspect(h handle, depth int) {
	if depth > 0 {
		inspect(h, depth-1)
		return
	}

	_ = h.Err()
	h.Lost()
	h.Context()
	h.Expires()
	if firstLock(h).Err() != nil {
		_ = firstLock(h).Keep(context.Background())
	}
}

func TestHookDoesNotTell(t *testing.T) {
	const lease = 3 * time.Second
	hooks := map[string]func(look func(*Lock)) Hooks{
		"Jeopardy":     func(look func(*Lock)) Hooks { return Hooks{Jeopardy: func(l *Lock, _ error) { look(l) }} },
		"Lost":         func(look func(*Lock)) Hooks { return Hooks{Lost: func(l *Lock, _ error) { look(l) }} },
		"Disconnected": func(look func(*Lock)) Hooks { return Hooks{Disconnected: func(string, error) { look(nil) }} },
		"Done": func(look func(*Lock)) Hooks {
			return Hooks{Done: func(op, _ string, _ time.Duration, _ error) {
				if op == "ping" {
					look(nil)
				}
			}}
		},
	}

	for form, hold := range handleForms {
		for name, hook := range hooks {
			t.Run(form+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					var held atomic.Value
					var looked atomic.Bool
					look := func(given *Lock) {
						h, acquired := held.Load().(handle)
						if !acquired {
							return // Open pings too
						}
						if given != nil && given.Key() == "a" && given != firstLock(h) {
							t.Error("the hook got another object than the program")
						}
						inspect(h, 0)
						inspect(h, 100)
						looked.Store(true)
					}

					w := newNetwork(t, "a:1")
					cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)), WithHooks(hook(look)))
					h := hold(cl, p, WithLease(lease))
					defer h.Release(t.Context())
					held.Store(h)
					w.remove("a:1")
					_ = p.conn.Close()
					time.Sleep(10 * lease)
					_ = cl.Ping(t.Context())

					if renewed := w.renewsAfterOutage(lease); !renewed || !looked.Load() {
						t.Errorf("renewed: %v, the hook has looked: %v", renewed, looked.Load())
					}
				})
			})
		}
	}
}

// A program may poll Lost or Context at each step of its work. Only the first call may search the stack for a hook.
func TestPollingAllocatesNothingWithAHook(t *testing.T) {
	for form, hold := range handleForms {
		t.Run(form, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open(WithHooks(Hooks{Done: func(string, string, time.Duration, error) {}}))
				h := hold(cl, p)
				defer h.Release(t.Context())

				poll := func() {
					h.Lost()
					h.Context()
				}
				if n := testing.AllocsPerRun(100, poll); n > 0 {
					t.Errorf("%v objects per poll", n)
				}
			})
		})
	}
}

// A standby that sees its loss and drops the lock must not be kept out by its old grant.
func TestProgramIsToldWhileAHookRuns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const lease = 3 * time.Second
		w := newNetwork(t, "a:1")
		hookMayEnd := make(chan struct{})
		slow := func(l *Lock, _ error) {
			inspect(l, 0)
			<-hookMayEnd
		}
		cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)), WithHooks(Hooks{Lost: slow}))
		lock := p.mustAcquire(cl, "a", 7, WithLease(lease))
		w.remove("a:1")
		_ = p.conn.Close()

		time.Sleep(5 * lease)
		if err := lock.Err(); !errors.Is(err, ErrLost) {
			t.Errorf("got %v, want a loss", err)
		}
		if w.renewsAfterOutage(lease) {
			t.Error("the dropped lock is still renewed")
		}
		close(hookMayEnd)
	})
}

func TestHookIsToldOfALockThatItHasAcquired(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const lease = 3 * time.Second
		opened := make(chan *Client)
		watch := sync.OnceFunc(func() {
			lock, err := (<-opened).Acquire(t.Context(), "a", WithLease(lease))
			if err != nil {
				t.Error(err)
				return
			}
			lock.Context()
		})

		w := newNetwork(t, "a:1")
		cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)), WithHooks(Hooks{Connected: func(string) { watch() }}))
		opened <- cl
		p.grant(p.expect(wire.OpAcquire), 7)
		synctest.Wait()
		w.remove("a:1")
		_ = p.conn.Close()

		time.Sleep(10 * lease)
		if w.renewsAfterOutage(lease) {
			t.Error("the dropped lock is still renewed")
		}
	})
}

func TestRefusedReleaseEndsTheRenewals(t *testing.T) {
	const lease = 3 * time.Second
	for name, c := range map[string]struct {
		option AcquireOption
		outage time.Duration // before the release
	}{
		"held":                {},
		"renewal in flight":   {outage: lease / 2},
		"lost":                {outage: 10 * lease},
		"held, until release": {option: WithRenewalUntilRelease()},
		"lost, until release": {option: WithRenewalUntilRelease(), outage: 10 * lease},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)))
				lock := p.mustAcquire(cl, "a", 7, WithLease(lease), c.option)
				w.remove("a:1")
				_ = p.conn.Close()
				time.Sleep(c.outage)

				wantErr(t, lock.ReleaseAfter(t.Context(), 25*time.Hour), ErrRefused)
				if w.renewsAfterOutage(10 * lease) {
					t.Error("the lock is still renewed")
				}
			})
		})
	}
}

func TestRefusedReleaseUnderAFunctionLeavesItsLockRenewed(t *testing.T) {
	const lease = 3 * time.Second
	for name, outage := range map[string]time.Duration{"held": 0, "lost": 10 * lease} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open(WithLogger(slog.New(slog.DiscardHandler)))
				job := func(ctx context.Context, locks *Locks) error {
					w.remove("a:1")
					_ = p.conn.Close()
					time.Sleep(outage)

					if err := locks.All()[0].ReleaseAfter(ctx, 25*time.Hour); !errors.Is(err, ErrRefused) {
						t.Errorf("release: %v, want a refusal", err)
					}
					if !w.renewsAfterOutage(10 * lease) {
						t.Error("the lock is no longer renewed")
					}
					return nil
				}

				go func() { p.grant(p.expect(wire.OpAcquire), 7) }()
				_ = cl.DoAll(t.Context(), []string{"a"}, job, WithLease(lease))
			})
		})
	}
}
