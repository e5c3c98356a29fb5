package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func TestVersion1Server(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		var requests atomic.Int32
		w.runAs("a:1", version1, counting(&requests))
		cl, took, err := w.timeOpen("a:1")
		if err != nil || took != 0 || cl.Cluster() != (ClusterInfo{}) {
			t.Fatalf("%v after %v", err, took)
		}
		ctx := t.Context()
		for _, opt := range []AcquireOption{WithWait(time.Hour), WithLease(MaxLease + 1), WithLimit(2), WithShared(), WithValue("v"), WithAtLeast(time.Second)} {
			wantErr(t, cl.Do(ctx, "k", nil, opt), ErrRefused, ErrUnsupported)
		}
		_, err = cl.Holders(ctx, "k")
		wantErr(t, err, ErrUnsupported)
		_, err = cl.KeepToken(ctx, "k", 7, time.Hour)
		wantErr(t, err, ErrUnsupported)
		wantErr(t, cl.ReleaseTokenAfter(ctx, "k", 7, time.Minute), ErrUnsupported)
		wantErr(t, cl.Campaign(ctx, "k", nil, WithValue("v")), ErrUnsupported)
		if err := cl.Do(ctx, "k", func(context.Context) error { return nil }, WithWait(MaxWait), WithLease(MaxLease)); err != nil || requests.Load() != 2 {
			t.Errorf("%v after %d requests", err, requests.Load())
		}
	})
}

// Polling a version 1 node takes one connection each time, but its upgrade is noticed at once.
func TestFallbackEndsWithTheUpgrade(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		var polls atomic.Int32
		w.runAs("a:1", version1, func(req wire.Request) wire.Reply { polls.Add(1); return redirectTo("")(req) })
		time.AfterFunc(time.Second, func() {
			if dials := w.dialled("a:1"); dials > int(polls.Load())+2 {
				t.Errorf("%d connections for %d polls", dials, polls.Load())
			}
			w.run("a:1", obliging)
		})
		if cl, _, err := w.timeOpen("a:1"); err != nil || cl.Cluster().Name != "prod" {
			t.Errorf("no version 2 session: %v", err)
		}
	})
}

func TestFullServerIsNotTakenForVersion1(t *testing.T) {
	for rejected := range int32(5) {
		bubble(t, func(t *testing.T) {
			w := newNetwork(t)
			w.run("a:1", obliging)
			var dials atomic.Int32
			cl, _, err := w.timeOpen("a:1", WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
				if dials.Add(1) > rejected {
					return w.dial(ctx, network, addr)
				}
				ours, theirs := net.Pipe()
				return ours, theirs.Close()
			}))
			if err != nil || cl.Cluster().Name != "prod" {
				t.Errorf("no version 2 session after %d closed connections: %v", rejected, err)
			}
		})
	}
}

// The leader stays the same while the last member is upgraded.
func TestAtLeastDuringAnUpgrade(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newNetwork(t)
		w.runAs("a:1", upgrading, obliging)
		cl, _, _ := w.timeOpen("a:1")
		for range 2 {
			_, err := cl.TryAcquire(t.Context(), "k", WithAtLeast(time.Minute))
			wantErr(t, err, ErrRefused, ErrUnsupported)
			time.Sleep(2 * welcomeLifetime)
		}
		w.run("a:1", obliging)
		if _, err := cl.TryAcquire(t.Context(), "k", WithAtLeast(time.Minute)); err != nil {
			t.Error(err)
		}
	})
}
