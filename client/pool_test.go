package client

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/wire"
)

// slowErrContext is a context whose Err blocks until let is closed.
type slowErrContext struct {
	context.Context
	let chan struct{}
}

func (h slowErrContext) Err() error {
	<-h.let
	return h.Context.Err()
}

// A release succeeds just as its context is cancelled. Its signal must not wake the next user of the pooled
// call.
func TestSignalIsNotLeftToTheNextCall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl, p := newNetwork(t, "a:1").open()
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for token := range uint64(50) { // repeat, because sync.Pool may not return the same call
			lock := p.mustAcquire(cl, "k", token+1)
			ctx := slowErrContext{ended, make(chan struct{})}
			released := background(func() error {
				err := lock.Release(ctx)
				if next := cl.tickets.get(); len(next.call.done) > 0 {
					t.Error("the next call is signaled before it has started")
				}
				return err
			})
			p.reply(wire.Reply{Op: wire.OpReleased, Owner: p.expect(wire.OpRelease).Owner})
			synctest.Wait()
			close(ctx.let)
			if err := <-released; err != nil || t.Failed() {
				t.Fatal(err)
			}
		}
	})
}

// Tickets and locks that a user holds are never reused for another call.
func TestTicketsAndLocksAreNotReused(t *testing.T) {
	bubble(t, func(t *testing.T) {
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
			acquireRelease(t, cl, "other")
		}
		if again, err := ticket.Result(); again != lock || err != nil || lock.Key() != "mine" {
			t.Errorf("the ticket now returns %v, %v; its lock is of %q", again, err, lock.Key())
		}
		wantErr(t, lock.Release(t.Context()), ErrNotHeld)
	})
}
