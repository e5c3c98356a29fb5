package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// These tests open the submit queue as a writer would that is then descheduled. Any code that takes the
// mutex must find the pushed calls submitted.

func TestPushedCallsKeepTheirOrder(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		cl.openSubmitQueue()
		keys := []string{"a", "b", "c"}
		for _, key := range keys {
			cl.Submit(key)
		}
		if synctest.Wait(); cl.submitStack.Load() == stackBottom {
			t.Fatal("nothing was pushed")
		}
		asked := background(func() error { _, err := cl.Query(t.Context(), "a"); return err })
		for _, key := range keys {
			a := p.expect(wire.OpAcquire)
			if string(a.Text) != key {
				t.Errorf("%s was sent instead of %s", a.Text, key)
			}
			defer p.reply(wire.Reply{Op: wire.OpTimeout, Owner: a.Owner})
		}
		p.alive(p.expect(wire.OpQuery))
		if err := <-asked; err != nil || cl.submitStack.Load() != nil {
			t.Errorf("query: %v; submit queue left open: %v", err, cl.submitStack.Load() != nil)
		}
	})
}

func TestPushedAcquireCanBeAbandoned(t *testing.T) {
	for want, abandon := range map[error]func(*Client, *Ticket){
		context.Canceled: func(_ *Client, ticket *Ticket) { ticket.Cancel() },
		ErrClosed:        func(cl *Client, _ *Ticket) { cl.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			cl.openSubmitQueue()
			ticket := cl.Submit("k")
			abandon(cl, ticket)
			_, err := ticket.Result()
			wantErr(t, err, want)
			cl.Close()
			if p.expectClosed(); cl.openCalls != 0 {
				t.Errorf("%d calls are counted as open", cl.openCalls)
			}
		})
	}
}

func TestPushedReleaseEndsTheLock(t *testing.T) {
	for name, observe := range map[string]func(*Lock){
		"Err": func(l *Lock) {
			if err := l.Err(); err != ErrReleased { //nolint:errorlint // it is never wrapped
				t.Errorf("Err is %v during Release", err)
			}
		},
		"Close": func(l *Lock) { go l.c.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			l := p.mustAcquire(cl, "k", 7)
			synctest.Wait()
			cl.openSubmitQueue()
			released := background(func() error { return l.Release(context.Background()) })
			synctest.Wait()
			observe(l)
			r := p.expect(wire.OpRelease)
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: r.Owner})
			if err := <-released; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestReleaseCancelsContextWithoutWriter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		l := p.mustAcquire(cl, "k", 7)
		ctx := l.Context()
		synctest.Wait()
		cl.openSubmitQueue()
		released := background(func() error { return l.Release(t.Context()) })
		if synctest.Wait(); ctx.Err() == nil {
			t.Error("the context is still active during Release")
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		if err := <-released; err != nil {
			t.Error(err)
		}
	})
}

// A pushed call may be settled as it is begun. Whichever goroutine begins it must wake its caller.
func TestAnyGoroutineWakesPushedCall(t *testing.T) {
	for name, next := range map[string]func(*Client, *peer){
		"reader":    func(_ *Client, p *peer) { p.pong(wire.Request{Owner: 1}) },
		"writer":    func(cl *Client, _ *peer) { poke(cl.sessions[0].wake) },
		"scheduler": func(cl *Client, _ *peer) { poke(cl.wakeScheduler) },
		"hooks":     func(cl *Client, _ *peer) { poke(cl.wakeEvents) },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open(WithHooks(Hooks{Safe: func(*Lock) {}}))
			over := &Lock{c: cl, key: "k", state: released}
			cl.openSubmitQueue()
			got := background(func() error { return over.Release(t.Context()) })
			synctest.Wait()
			next(cl, p)
			if synctest.Wait(); len(got) == 0 {
				t.Fatalf("%s: Release is still blocked", name)
			}
			wantErr(t, <-got, ErrNotHeld)
		})
	}
}
