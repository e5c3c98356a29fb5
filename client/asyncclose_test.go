package client

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// slowCloseConn is a connection whose Close blocks, as a tunnel's may.
type slowCloseConn struct {
	net.Conn
	unblock chan struct{}
}

func (c slowCloseConn) Close() error {
	<-c.unblock
	return c.Conn.Close()
}

// slowCloseDialer makes Close block on the client's connections until unblock is closed.
func (w *network) slowCloseDialer(unblock chan struct{}) Option {
	return WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := w.dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return slowCloseConn{conn, unblock}, nil
	})
}

// A connection whose Close blocks delays no lock, no call and not Client.Close.
func TestCloseOfAConnectionHangs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		unblock := make(chan struct{})
		cl, p := w.open(w.slowCloseDialer(unblock))
		defer close(unblock)
		begin := time.Now()
		lock := p.mustAcquire(cl, "k", 7, WithLease(9*time.Second))
		ctx := lock.Context()
		w.set("a:1", func(n *node) { n.blackHole = true })
		go p.serve(func(*peer, wire.Request) {}) // reads requests and never replies
		got := acquire(t.Context(), cl, "l", WithWait(time.Second))
		for what, ch := range map[string]<-chan struct{}{"Lost": lock.Lost(), "Context": ctx.Done()} {
			select {
			case <-ch:
			case <-time.After(time.Minute):
				t.Fatalf("%s has not ended", what)
			}
		}
		if d, want := time.Since(begin), 9*time.Second-margin(9*time.Second); d != want {
			t.Errorf("lost after %v, want %v", d, want)
		}
		select {
		case r := <-got:
			wantOnlyIndeterminate(t, r.err)
		default:
			t.Error("an acquire has no outcome after its deadline")
		}
		begin = time.Now()
		cl.Close()
		if d := time.Since(begin); d > 2*closeTimeout {
			t.Errorf("Close took %v", d)
		}
	})
}

// An address is retried even if Close blocks on the previous connection to it.
func TestCloseHangsWhileLookingForALeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		unblock := make(chan struct{})
		opening := w.opening(w.slowCloseDialer(unblock))
		defer close(unblock)
		p := w.next("a:1")
		p.moved(p.expect(wire.OpPing).Owner, "")
		q := w.next("a:1")
		go q.serve((*peer).alive)
		(<-opening).Close()
	})
}
