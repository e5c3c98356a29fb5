package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// One goroutine has several acquires in flight and collects them as they finish.
func TestSubmit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		first, second := cl.Submit("a"), cl.Submit("b", WithWait(2*time.Second), WithLease(4*time.Second))
		a, b := p.expect(wire.OpAcquire), p.expect(wire.OpAcquire)
		if string(a.Text) != "a" || string(b.Text) != "b" || b.Wait != 2 || b.Lease != 4 {
			t.Fatalf("sent %+v and %+v", a, b)
		}
		p.grant(b, 2)
		<-second.Done()
		select {
		case <-first.Done():
			t.Fatal("done without an answer")
		default:
		}
		p.reply(wire.Reply{Op: wire.OpBusy, Owner: a.Owner})
		_, err := first.Result()
		wantErr(t, err, ErrBusy)
		l, err := second.Result()
		if err != nil || l.Token() != 2 {
			t.Fatal(l, err)
		}
		if again, err := second.Result(); again != l || err != nil {
			t.Errorf("second Result: %v, %v", again, err)
		}
		second.Cancel() // no effect after Result
		if l.Err() != nil {
			t.Errorf("Cancel after Result ended the lock: %v", l.Err())
		}
	})
}

func TestSubmitFailsImmediately(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		bad := cl.Submit("")
		<-bad.Done()
		_, err := bad.Result()
		wantErr(t, err, ErrRefused)
		bad.Cancel()
		p.expectQuiet(time.Second)
		cl.Close()
		_, err = cl.Submit("k").Result()
		wantErr(t, err, ErrClosed)
		if e := new(Error); !errors.As(err, &e) || e.Scope != ScopeClient {
			t.Errorf("%v does not have ScopeClient", err)
		}
	})
}

func TestCancelTicket(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()

		// In the queue: definitely not granted.
		ticket := cl.Submit("k")
		a := p.expect(wire.OpAcquire)
		ticket.Cancel()
		p.expect(wire.OpCancel)
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: a.Owner})
		_, err := ticket.Result()
		wantErr(t, err, context.Canceled)

		// Granted but not collected: released.
		ticket = cl.Submit("k")
		p.grant(p.expect(wire.OpAcquire), 7)
		<-ticket.Done()
		ticket.Cancel()
		if rel := p.expect(wire.OpRelease); rel.Token != 7 {
			t.Errorf("sent %+v", rel)
		}
		_, err = ticket.Result()
		wantOnlyIndeterminate(t, err)

		// Not sent.
		w.remove("a:1")
		_ = p.conn.Close()
		synctest.Wait()
		ticket = cl.Submit("k")
		ticket.Cancel()
		_, err = ticket.Result()
		wantErr(t, err, context.Canceled)
	})
}

// Error.Scope distinguishes a closed session from the failure of one call.
func TestScope(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		scope := func(err error) Scope {
			t.Helper()
			e := new(Error)
			if !errors.As(err, &e) {
				t.Fatalf("%v is not an *Error", err)
			}
			return e.Scope
		}
		ticket := cl.Submit("k")
		p.reply(wire.Reply{Op: wire.OpBusy, Owner: p.expect(wire.OpAcquire).Owner})
		if _, err := ticket.Result(); scope(err) != ScopeCall {
			t.Errorf("busy: scope %d", scope(err))
		}
		ticket = cl.Submit("k")
		p.expect(wire.OpAcquire)
		_ = p.conn.Close()
		if _, err := ticket.Result(); scope(err) != ScopeSession {
			t.Errorf("session gone: scope %d", scope(err))
		}
	})
}
