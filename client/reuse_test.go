package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// hesitant is a context that says why it has ended only when it is let.
type hesitant struct {
	context.Context
	let chan struct{}
}

func (h hesitant) Err() error {
	<-h.let
	return h.Context.Err()
}

// A release succeeds just as its caller gives up. That signal must not wake the next call.
func TestSignalIsNotLeftToTheNextCall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for token := uint64(1); token <= 50; token++ { // a pool need not hand out what it was given
			got := acquire(t.Context(), cl, "k")
			a := p.expect(wire.OpAcquire)
			synctest.Wait()
			select {
			case r := <-got:
				t.Fatalf("acquire %d returned %+v before its answer", token, r)
			default:
			}
			p.grant(a, token)
			r := <-got
			if r.err != nil || r.lock.Token() != token {
				t.Fatalf("acquire %d: %+v", token, r)
			}
			ctx := hesitant{ended, make(chan struct{})}
			released := background(func() error { return r.lock.Release(ctx) })
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
			synctest.Wait()
			close(ctx.let)
			if err := <-released; err != nil {
				t.Fatal(err)
			}
		}
	})
}

// What a user has in hand is never used for another call.
func TestTicketsAndLocksStayTheirOwn(t *testing.T) {
	cl := newGranter(t, nil).client(t)
	ticket := cl.Submit("mine")
	lock, err := ticket.Result()
	if err != nil {
		t.Fatal(err)
	}
	if err := lock.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 50 {
		pair(t, cl, "other")
	}
	if again, err := ticket.Result(); again != lock || err != nil || lock.Key() != "mine" {
		t.Errorf("the ticket now says %v, %v; its lock is of %q", again, err, lock.Key())
	}
	wantErr(t, lock.Release(t.Context()), ErrNotHeld)
}
