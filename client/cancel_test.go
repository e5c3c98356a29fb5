package client

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestCancelAnsweredWithTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ctx, cancel := context.WithCancel(t.Context())
		got := acquire(ctx, cl, "k")
		a := p.expect(wire.OpAcquire)
		cancel()
		if c := p.expect(wire.OpCancel); c.Owner != a.Owner {
			t.Fatalf("cancelled %d, want %d", c.Owner, a.Owner)
		}
		p.reply(wire.Reply{Op: wire.OpTimeout, Owner: a.Owner})
		r := <-got
		wantErr(t, r.err, context.Canceled)
		if errors.Is(r.err, ErrIndeterminate) || errors.Is(r.err, ErrTimeout) {
			t.Errorf("want only the context's error, got %v", r.err)
		}
		if err := pinged(cl, p); err != nil {
			t.Errorf("the session was closed: %v", err)
		}
	})
}

func TestCancelRacesGrant(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		got := acquire(ctx, cl, "k")
		a := p.expect(wire.OpAcquire)
		p.expect(wire.OpCancel)
		p.grant(a, 12)
		if rel := p.expect(wire.OpRelease); rel.Token != 12 || string(rel.Text) != "k" {
			t.Fatalf("sent %+v", rel)
		}
		wantOnlyIndeterminate(t, (<-got).err)
		if err := pinged(cl, p); err != nil {
			t.Errorf("the session was closed: %v", err)
		}
	})
}

// A cancelled Acquire returns after cancelGrace even if the server does not reply. Other calls share the
// session, so it stays open until the acquire's deadline, and a late grant is released.
func TestCancelUnanswered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		other := acquire(t.Context(), cl, "other", WithWait(time.Minute), WithoutRenewal())
		b := p.expect(wire.OpAcquire)
		abandon := func() (a wire.Request) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			took := make(chan time.Duration, 1)
			begin := time.Now()
			got := background(func() error {
				_, err := cl.Acquire(ctx, "k", WithWait(2*time.Second))
				took <- time.Since(begin)
				return err
			})
			a = p.expect(wire.OpAcquire)
			p.expect(wire.OpCancel)
			p.expectQuiet(time.Second)
			wantOnlyIndeterminate(t, <-got)
			if d := <-took; d != time.Second+cancelGrace {
				t.Errorf("took %v", d)
			}
			return a
		}
		p.grant(abandon(), 7)
		rel := p.expect(wire.OpRelease)
		if rel.Token != 7 || string(rel.Text) != "k" {
			t.Fatalf("sent %+v", rel)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		p.grant(b, 8)
		if r := <-other; r.err != nil {
			t.Errorf("another acquire of the session: %v", r.err)
		}
		begin := time.Now()
		abandon()
		p.expectClosed()
		if d := time.Since(begin); d != 2*time.Second+transportTimeout {
			t.Errorf("the session ended after %v", d)
		}
	})
}

func TestCancelRacesRedirect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ctx, cancel := context.WithCancel(t.Context())
		got := acquire(ctx, cl, "k")
		a := p.expect(wire.OpAcquire)
		cancel()
		p.expect(wire.OpCancel)
		p.moved(a.Owner, "")
		r := <-got
		wantErr(t, r.err, context.Canceled)
		if errors.Is(r.err, ErrIndeterminate) {
			t.Errorf("want a definite error, got %v", r.err)
		}
	})
}

func TestCancelUnsent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		w.remove("a:1")
		_ = p.conn.Close()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begin := time.Now()
		_, err := cl.Acquire(ctx, "k")
		wantErr(t, err, context.DeadlineExceeded)
		if errors.Is(err, ErrIndeterminate) {
			t.Errorf("want a definite error for an unsent acquire, got %v", err)
		}
		if d := time.Since(begin); d != time.Second {
			t.Errorf("took %v", d)
		}
		_, err = cl.Acquire(ctx, "k") // ctx is already done
		wantErr(t, err, context.DeadlineExceeded)
	})
}

func TestCloseSettlesEverything(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		lock := p.mustAcquire(cl, "held", 3)
		ctx := lock.Context()
		waiting := acquire(t.Context(), cl, "answered")
		a := p.expect(wire.OpAcquire)
		silent := acquire(t.Context(), cl, "silent")
		p.expect(wire.OpAcquire)
		closed := background(func() error { cl.Close(); return nil })
		for range 2 {
			if c := p.expect(wire.OpCancel); c.Owner == a.Owner {
				p.reply(wire.Reply{Op: wire.OpTimeout, Owner: a.Owner})
			}
		}
		wantErr(t, (<-waiting).err, ErrClosed)
		p.expectClosed() // nothing was released
		r := <-silent
		wantErr(t, r.err, ErrIndeterminate)
		if errors.Is(r.err, ErrClosed) {
			t.Errorf("%v matches a definite kind", r.err)
		}
		<-closed
		<-lock.Lost()
		if err := context.Cause(ctx); !errors.Is(err, ErrClosed) {
			t.Errorf("context ended with %v", err)
		}
		_, err := cl.Acquire(t.Context(), "k")
		wantErr(t, err, ErrClosed)
		wantErr(t, cl.Ping(t.Context()), ErrClosed)
		wantErr(t, lock.Release(t.Context()), ErrNotHeld, ErrClosed)
		cl.Close()
	})
}

func TestReleaseOnClose(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open(WithReleaseOnClose())
		p.mustAcquire(cl, "k", 3)
		begin := time.Now()
		closed := background(func() error { cl.Close(); return nil })
		rel := p.expect(wire.OpRelease)
		if rel.Token != 3 {
			t.Fatalf("sent %+v", rel)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		<-closed
		if d := time.Since(begin); d != 0 {
			t.Errorf("took %v", d)
		}
	})
}

// Close frees the key promptly even if the leader has changed since the last request.
func TestReleaseOnCloseAtTheNextLeader(t *testing.T) {
	for how, leave := range map[string]func(p *peer){
		"connection lost": func(p *peer) { _ = p.conn.Close() },
		"moved":           func(p *peer) { p.moved(p.expect(wire.OpRelease).Owner, "b:1") },
	} {
		t.Run(how, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t, "a:1")
				cl, p := w.open(WithReleaseOnClose())
				w.add("b:1")
				p.mustAcquire(cl, "k", 3)
				closed := background(func() error { cl.Close(); return nil })
				leave(p)
				next := "a:1"
				if how == "moved" {
					next = "b:1"
				}
				q := w.leader(next)
				rel := q.expect(wire.OpRelease)
				if rel.Token != 3 {
					t.Fatalf("sent %+v", rel)
				}
				begin := time.Now()
				q.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
				<-closed
				if d := time.Since(begin); d != 0 {
					t.Errorf("took %v more", d)
				}
			})
		})
	}
}

// Close immediately releases a grant that has not been collected.
func TestCloseReleasesUncollectedGrant(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		ticket := cl.Submit("k")
		p.grant(p.expect(wire.OpAcquire), 7)
		<-ticket.Done()
		begin := time.Now()
		closed := background(func() error { cl.Close(); return nil })
		rel := p.expect(wire.OpRelease)
		if rel.Token != 7 || string(rel.Text) != "k" {
			t.Fatalf("sent %+v", rel)
		}
		p.reply(wire.Reply{Op: wire.OpReleased, Owner: rel.Owner})
		<-closed
		if d := time.Since(begin); d != 0 {
			t.Errorf("took %v", d)
		}
		l, err := ticket.Result()
		if l != nil {
			t.Error("delivered after Close")
		}
		wantOnlyIndeterminate(t, err)
	})
}

// Close also releases a grant that arrives on a failed session, which is no longer in Client.sessions.
func TestCloseReleasesGrantFromFailedSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		var conns []*failingConn
		cl, p := w.open(WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := w.dial(ctx, network, addr)
			conns = append(conns, &failingConn{Conn: c})
			return conns[len(conns)-1], err
		}))
		ticket := cl.Submit("k")
		a := p.expect(wire.OpAcquire)
		conns[0].broken.Store(true)
		other := cl.Submit("l") // finds the connection broken, and moves
		q := w.leader("a:1")
		b := q.expect(wire.OpAcquire)
		closed := background(func() error { cl.Close(); return nil })
		if c := q.expect(wire.OpCancel); c.Owner != b.Owner {
			t.Fatalf("sent %+v", c)
		}
		p.grant(a, 7)
		if rel := q.expect(wire.OpRelease); rel.Token != 7 {
			t.Fatalf("sent %+v", rel)
		}
		<-closed
		_, err := ticket.Result()
		wantOnlyIndeterminate(t, err)
		_, err = other.Result()
		wantOnlyIndeterminate(t, err)
	})
}
