package client

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// Every leader change is detected as quickly as the first: backoff does not accumulate across elections.
func TestManyChangesOfLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		addrs := []string{"a:1", "b:1"}
		w := newNetwork(t, addrs...)
		var leader atomic.Pointer[string]
		leader.Store(&addrs[0])
		for _, addr := range addrs {
			go func() {
				for {
					select {
					case p := <-w.nodes[addr].accept:
						go p.serve(func(p *peer, req wire.Request) {
							switch {
							case *leader.Load() != addr:
								// Redirect without a leader address. The client may have closed the
								// connection.
								buf, _ := wire.AppendReply(nil, &wire.Reply{Op: wire.OpMoved, Owner: req.Owner})
								_, _ = p.conn.Write(buf)
							case req.Op == wire.OpPing:
								p.pong(req)
							default:
								p.grant(req, 1)
							}
						})
					case <-t.Context().Done():
						return
					}
				}
			}()
		}
		cl := <-w.opening()
		defer cl.Close()
		for i := range 20 {
			leader.Store(new(string))
			time.AfterFunc(firstBackoff, func() { leader.Store(&addrs[(i+1)%2]) })
			begin := time.Now()
			if _, err := cl.Acquire(t.Context(), "k", WithoutRenewal()); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begin); took > 4*firstBackoff {
				t.Fatalf("change %d was noticed after %v", i+1, took)
			}
		}
	})
}

// Staggered renewals stay staggered after an outage that delayed them all. Otherwise all clients would
// renew simultaneously every few seconds from then on.
func TestRenewalsStayStaggered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t, "a:1")
		cl, p := w.open()
		begin := time.Now()
		for i := range uint64(3) {
			p.mustAcquire(cl, "k", i+1, WithLease(9*time.Second)) // renewed every 3 s
			time.Sleep(time.Second)
		}
		kept(p, p.expect(wire.OpKeep))
		w.remove("a:1")
		_ = p.conn.Close()
		time.Sleep(2500 * time.Millisecond)
		w.add("a:1")
		p = w.leader("a:1")
		for range 2 {
			kept(p, p.expect(wire.OpKeep)) // the overdue renewals of the second and third lock
		}
		for i := range 6 {
			k := p.expect(wire.OpKeep)
			if after, want := time.Since(begin), time.Duration(6+i)*time.Second; after != want || int(k.Token) != i%3+1 {
				t.Errorf("%d is renewed after %v; want %d after %v", k.Token, after, i%3+1, want)
			}
			kept(p, k)
		}
	})
}
