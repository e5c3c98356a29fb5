package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// oldNodes are the ways in which a node shows that it is too old.
var oldNodes = map[string]func(*node){
	"only version 1":    func(n *node) { n.version1 = true },
	"pong to the probe": func(n *node) { n.pongsProbes = true },
	"revision 2":        func(n *node) { n.revision = wire.Version2 },
	"revision 3":        func(n *node) { n.revision = wire.Revision },
}

func TestNodesThatAreTooOld(t *testing.T) {
	for name, makeOld := range oldNodes {
		for endpoints, want := range map[string][]error{
			"old:1":        {ErrRefused, ErrUnsupported},
			"old:1,old:2":  {ErrRefused, ErrUnsupported},
			"old:1,down:1": {ErrUnavailable},
			"follower:1":   {ErrUnavailable},
		} {
			t.Run(name+"/"+endpoints, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					var requests atomic.Int32
					for _, addr := range []string{"old:1", "old:2"} {
						w.run(addr, counting(&requests))
						w.set(addr, makeOld)
					}
					w.run("follower:1", redirectTo("old:1"))

					cl, _, _ := w.timeOpen(endpoints, WithLazyConnect())
					_, err := cl.TryAcquire(t.Context(), "k")
					wantErr(t, err, want...)
					wantText(t, err, "too old", "upgrade it to release 0.20")
					if n := requests.Load(); n > 0 {
						t.Errorf("the old nodes got %d requests", n)
					}
				})
			})
		}
	}
}

// The old node answers first, and is used as soon as it has been upgraded.
func TestOldNodeBesideACurrentOne(t *testing.T) {
	for name, makeOld := range oldNodes {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				var requests atomic.Int32
				w.run("a:1", counting(&requests))
				w.set("a:1", makeOld)
				w.run("b:1", obliging)
				w.set("b:1", func(n *node) { n.delay = 900 * time.Millisecond })
				cl, _, err := w.timeOpen("a:1,b:1")
				if err != nil {
					t.Fatal(err)
				}
				lock, err := cl.Acquire(t.Context(), "k")
				if err != nil || requests.Load() > 0 {
					t.Fatalf("%v; the old node got %d requests", err, requests.Load())
				}

				w.remove("b:1")
				w.run("a:1", obliging)
				disconnect(cl)
				if err := lock.Keep(t.Context()); err != nil {
					t.Errorf("after the upgrade: %v", err)
				}
			})
		})
	}
}

func TestFullServerIsNotTakenForAnOldOne(t *testing.T) {
	const rejected = 2 * maxSecretRefusals
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.run("a:1", obliging)
		var dials atomic.Int32
		_, _, err := w.timeOpen("a:1", WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			if dials.Add(1) > rejected {
				return w.dial(ctx, network, addr)
			}
			ours, theirs := net.Pipe()
			return ours, theirs.Close()
		}))
		if err != nil {
			t.Errorf("after %d closed connections: %v", rejected, err)
		}
	})
}
