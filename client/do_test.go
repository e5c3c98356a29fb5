package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Campaign returns when lead returns by itself, and campaigns again when the lock is lost.
func TestCampaign(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		mine := errors.New("mine")
		var terms []uint64
		done := background(func() error {
			return cl.Campaign(t.Context(), "k", func(ctx context.Context, token uint64) error {
				if Token(ctx) != token {
					t.Errorf("token %d, and %d in the context", token, Token(ctx))
				}
				if terms = append(terms, token); token == 9 {
					return mine
				}
				<-ctx.Done()
				return ctx.Err()
			}, WithLease(3*time.Second), WithWait(0))
		})
		// Busy, then a timeout, then a term whose renewal finds the lock lost.
		for _, op := range []wire.Op{wire.OpBusy, wire.OpTimeout} {
			a := p.expect(wire.OpAcquire)
			if a.Wait != 255 {
				t.Errorf("wait is %d s, want 255", a.Wait)
			}
			p.reply(wire.Reply{Op: op, Owner: a.Owner})
		}
		p.grant(p.expect(wire.OpAcquire), 5)
		p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: p.expect(wire.OpKeep).Owner})
		p.grant(p.expect(wire.OpAcquire), 9)
		rel := p.expect(wire.OpRelease)
		if rel.Token != 9 {
			t.Errorf("released %d", rel.Token)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		if err := <-done; err != mine { //nolint:errorlint // exactly this
			t.Errorf("%v", err)
		}
		if len(terms) != 2 || terms[0] != 5 || terms[1] != 9 {
			t.Errorf("terms %v", terms)
		}
	})
}

// A fenced resource may see the next leader first. lead's failure then ends the term, not the campaign.
func TestCampaignContinuesAfterStaleToken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		stale := errors.New("stale token")
		done := background(func() error {
			return cl.Campaign(t.Context(), "k", func(_ context.Context, token uint64) error {
				if token == 5 {
					return stale
				}
				return nil
			})
		})
		p.grant(p.expect(wire.OpAcquire), 5)
		p.reply(wire.Reply{Op: wire.OpNotHeld, Owner: p.expect(wire.OpRelease).Owner})
		p.grant(p.expect(wire.OpAcquire), 9)
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestCampaignEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		never := func(context.Context, uint64) error { t.Error("elected"); return nil }
		wantErr(t, cl.Campaign(t.Context(), "", never), ErrRefused)

		ctx, cancel := context.WithCancel(t.Context())
		done := background(func() error { return cl.Campaign(ctx, "k", never) })
		p.expect(wire.OpAcquire)
		cancel()
		p.expect(wire.OpCancel)
		p.expectClosed() // the cancel is unanswered, but Campaign still returns the context's error
		wantErr(t, <-done, context.Canceled)
	})
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		done := background(func() error { return cl.Campaign(t.Context(), "k", nil) })
		p.expect(wire.OpAcquire)
		go p.serve((*peer).alive)
		cl.Close()
		wantErr(t, <-done, ErrClosed)
	})
}

func TestTokenOfContexts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "k", 7)
		if Token(lock.Context()) != 7 || Token(t.Context()) != 0 {
			t.Errorf("%d and %d", Token(lock.Context()), Token(t.Context()))
		}
	})
}

// Do cancels the function's context before it releases the lock, even if the function panics.
func TestContextEndsBeforeTheRelease(t *testing.T) {
	for _, panics := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t, "a:1")
			cl, p := w.open()
			var worker context.Context
			done := background(func() error {
				defer func() { _ = recover() }()
				return cl.Do(context.Background(), "k", func(ctx context.Context) error {
					worker = ctx
					if panics {
						panic("test panic")
					}
					return nil
				})
			})
			p.grant(p.expect(wire.OpAcquire), 7)
			release := p.expect(wire.OpRelease)
			if worker.Err() == nil {
				t.Errorf("panics %v: the context is still active while the lock is being released", panics)
			}
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: release.Owner})
			<-done
		})
	}
}

// The function is not called if the lock has already ended.
func TestRunSkipsFunctionIfLockEnded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		l := p.mustAcquire(cl, "k", 7)
		cl.Close()
		ended, err := l.run(t.Context(), func(context.Context) error {
			t.Error("the function was called")
			return nil
		})
		wantErr(t, err, ErrNotHeld)
		if !ended {
			t.Error("ended is false, so Campaign would return")
		}
	})
}

// With WithReleaseOnClose, Close releases held locks except those under which a function is still running.
func TestCloseDoesNotReleaseUnderRunningDo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open(WithReleaseOnClose())
		p.mustAcquire(cl, "idle", 3)
		done := background(func() error {
			return cl.Do(t.Context(), "busy", func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(500 * time.Millisecond)
				return nil
			})
		})
		p.grant(p.expect(wire.OpAcquire), 4)
		synctest.Wait()
		closed := background(func() error { cl.Close(); return nil })
		rel := p.expect(wire.OpRelease)
		if rel.Token != 3 {
			t.Errorf("released %q while its function runs", rel.Text)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		begin := time.Now()
		if rel = p.expect(wire.OpRelease); rel.Token != 4 || time.Since(begin) != 500*time.Millisecond {
			t.Errorf("released %q after %v, want the function's key when it returns", rel.Text, time.Since(begin))
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		p.expectClosed()
		<-closed
		wantErr(t, <-done, ErrNotHeld, ErrClosed)
	})
}

// A function that outlasts Close still frees its key, and the client stops after that, even in an outage.
func TestFunctionOutlastsClose(t *testing.T) {
	for name, tc := range map[string]struct {
		option AcquireOption
		outage bool
	}{
		"renewed":           {},
		"not renewed":       {option: WithoutRenewal()},
		"renewal in flight": {option: WithLease(time.Minute), outage: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open()
				finish := make(chan error)
				job := func(context.Context, *Locks) error { return <-finish }
				done := background(func() error { return cl.DoAll(t.Context(), []string{"k"}, job, tc.option) })
				p.grant(p.expect(wire.OpAcquire), 4)
				synctest.Wait()
				begin := time.Now()
				cl.Close()
				cl.Close()
				if took := time.Since(begin); took > closeTimeout {
					t.Errorf("Close took %v", took)
				}
				if tc.outage {
					w.remove("a:1")
					_ = p.conn.Close()
					time.Sleep(30 * time.Second)
				}
				close(finish)
				finished := time.Now()
				if !tc.outage {
					p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
				}
				<-cl.stopped
				if took := time.Since(finished); took > closeTimeout {
					t.Errorf("the client stopped %v after the function", took)
				}
				wantErr(t, <-done, ErrNotHeld, ErrClosed)
			})
		})
	}
}

type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) { w <- string(p); return len(p), nil }

func TestCampaignLogsAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, lines := newNetwork(t, "a:1"), make(lineWriter, 100)
		cl, p := w.open(WithLogger(slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn}))))
		w.remove("a:1")
		_ = p.conn.Close()
		ctx, cancel := context.WithTimeout(t.Context(), outageWarningEvery+2*outageWarningAfter)
		defer cancel()
		wantErr(t, cl.Campaign(ctx, "k", nil), context.DeadlineExceeded)
		if len(lines) != 2 {
			t.Fatalf("%d warnings, want one at the start and one a minute later", len(lines))
		}
		if line := <-lines; !strings.Contains(line, "key=k") || !strings.Contains(line, "a:1") {
			t.Errorf("the warning lacks the key or the cause: %s", line)
		}
	})
}

func TestCampaignWarnsOfLastingBusy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		lines := make(lineWriter, 1000)
		log := slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn}))
		cl, p := newNetwork(t, "a:1").open(WithLogger(log))
		done := background(func() error { return cl.Campaign(t.Context(), "k", nil) })
		for i, step := range []struct {
			reply    wire.Op
			lasts    time.Duration
			warnings int
		}{
			{wire.OpBusy, 2 * time.Second, 0},
			{wire.OpTimeout, 5 * time.Second, 0},
			{wire.OpBusy, 2 * time.Second, 0},
			{wire.OpBusy, 59 * time.Second, 1},
			{wire.OpBusy, 4 * time.Second, 2},
		} {
			for begin := time.Now(); time.Since(begin) < step.lasts; {
				p.reply(wire.Reply{Op: step.reply, Owner: p.expect(wire.OpAcquire).Owner})
			}
			if len(lines) != step.warnings {
				t.Errorf("%d warnings after step %d, want %d", len(lines), i, step.warnings)
			}
		}

		go p.serve((*peer).alive)
		cl.Close()
		wantErr(t, <-done, ErrClosed)
	})
}

// blockingContext is a context whose Value method blocks once from is set.
type blockingContext struct {
	context.Context
	from *atomic.Bool
	ends chan struct{}
}

func (c blockingContext) Value(key any) any {
	if c.from.Load() {
		<-c.ends
	}
	return c.Context.Value(key)
}

// A context that blocks delays only its own callers, not other locks.
func TestContextThatHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ctx := blockingContext{t.Context(), new(atomic.Bool), make(chan struct{})}
		done := background(func() error {
			return cl.Do(ctx, "k", func(inner context.Context) error {
				ctx.from.Store(true)
				<-inner.Done()
				return nil
			}, WithLease(5*time.Second), WithoutRenewal())
		})
		p.grant(p.expect(wire.OpAcquire), 4)
		other := p.mustAcquire(cl, "l", 5, WithLease(10*time.Second), WithoutRenewal())
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		if err := <-done; err != nil {
			t.Error(err)
		}
		select {
		case <-other.Lost():
		case <-time.After(time.Minute):
			t.Error("the expiry of another lock was not noticed")
		}
		close(ctx.ends)
	})
}
