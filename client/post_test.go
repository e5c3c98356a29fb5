package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// In these tests the post is opened as by a writer that then gets no core. Whoever looks must find the calls begun.

func TestPostedCallsKeepTheirOrder(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		cl.openPost()
		keys := []string{"a", "b", "c"}
		for _, key := range keys {
			cl.Submit(key)
		}
		if synctest.Wait(); cl.posted.Load() == noMore {
			t.Fatal("nothing was posted")
		}
		asked := background(func() error { _, err := cl.Query(t.Context(), "a"); return err })
		for _, key := range keys {
			a := p.expect(wire.OpAcquire)
			if string(a.Text) != key {
				t.Errorf("%s was sent in the place of %s", a.Text, key)
			}
			defer p.reply(wire.Reply{Op: wire.OpTimeout, Owner: a.Owner})
		}
		p.alive(p.expect(wire.OpQuery))
		if err := <-asked; err != nil || cl.posted.Load() != nil {
			t.Errorf("query: %v; the post is left open: %v", err, cl.posted.Load() != nil)
		}
	})
}

func TestPostedAcquireIsGivenUp(t *testing.T) {
	for want, giveUp := range map[error]func(*Client, *Ticket){
		context.Canceled: func(_ *Client, ticket *Ticket) { ticket.Cancel() },
		ErrClosed:        func(cl *Client, _ *Ticket) { cl.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			cl.openPost()
			ticket := cl.Submit("k")
			giveUp(cl, ticket)
			_, err := ticket.Result()
			wantErr(t, err, want)
			cl.Close()
			if p.gone(); cl.open != 0 {
				t.Errorf("%d calls are counted as open", cl.open)
			}
		})
	}
}

func TestPostedReleaseEndsTheLock(t *testing.T) {
	for name, look := range map[string]func(*Lock){
		"Err": func(l *Lock) {
			if err := l.Err(); err != ErrReleased { //nolint:errorlint // it is never wrapped
				t.Errorf("Err is %v during Release", err)
			}
		},
		"Close": func(l *Lock) { go l.c.Close() },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open()
			l := p.held(cl, "k", 7)
			synctest.Wait()
			cl.openPost()
			released := background(func() error { return l.Release(context.Background()) })
			synctest.Wait()
			look(l)
			r := p.expect(wire.OpRelease)
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: r.Owner})
			if err := <-released; err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestContextOfALockWaitsForNoWriter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		l := p.held(cl, "k", 7)
		ctx := l.Context()
		synctest.Wait()
		cl.openPost()
		released := background(func() error { return l.Release(t.Context()) })
		if synctest.Wait(); ctx.Err() == nil {
			t.Error("it goes on during Release")
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
		if err := <-released; err != nil {
			t.Error(err)
		}
	})
}

// A posted call may have its outcome as it is begun. Its caller is woken by whoever has done that.
func TestPostedCallIsAnsweredByAnybody(t *testing.T) {
	for name, next := range map[string]func(*Client, *peer){
		"reader":    func(_ *Client, p *peer) { p.pong(wire.Request{Owner: 1}) },
		"writer":    func(cl *Client, _ *peer) { poke(cl.sessions[0].wake) },
		"scheduler": func(cl *Client, _ *peer) { poke(cl.kick) },
		"hooks":     func(cl *Client, _ *peer) { poke(cl.tell) },
	} {
		bubble(t, func(t *testing.T) {
			cl, p := newNetwork(t, "a:1").open(WithHooks(Hooks{Safe: func(*Lock) {}}))
			over := &Lock{c: cl, key: "k", state: released}
			cl.openPost()
			got := background(func() error { return over.Release(t.Context()) })
			synctest.Wait()
			next(cl, p)
			if synctest.Wait(); len(got) == 0 {
				t.Fatalf("%s: Release goes on waiting", name)
			}
			wantErr(t, <-got, ErrNotHeld)
		})
	}
}
