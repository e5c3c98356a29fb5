package client

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Callers cancel while their grant is in flight. Every grant is either delivered or released: none is
// leaked and none is released twice.
func TestCancellationLeaksNoGrant(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := newGranter(t, nil)
		const latency = 50 * time.Microsecond
		g.net.SetLatency("client", "server", latency)
		g.net.SetLatency("server", "client", latency)
		cl := g.client(t)
		var wg sync.WaitGroup
		var got, gaveUp atomic.Int64
		for range 16 {
			wg.Go(func() {
				for range 100 {
					ctx, cancel := context.WithTimeout(context.Background(), latency*time.Duration(rand.N(5))) // may end just as the grant arrives
					l, err := cl.Acquire(ctx, "k")
					cancel()
					if err != nil {
						gaveUp.Add(1)
						continue
					}
					got.Add(1)
					if err := l.Release(context.Background()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		time.Sleep(transportTimeout)
		t.Logf("%d locks, %d gave up", got.Load(), gaveUp.Load())
		if left := g.held.Load(); left != 0 || got.Load() == 0 || gaveUp.Load() == 0 {
			t.Errorf("%d grants left", left)
		}
	})
}

// A pending acquire costs a little memory, but no goroutine and no runtime timer.
func TestTenThousandPendingAcquires(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const n = 10_000
		g := newGranter(t, nil)
		cl := g.client(t)
		acquireRelease(t, cl, "k")
		g.mute.Store(true)
		g.acquires.Store(0)
		measure := func() (bytes uint64, goroutines int) {
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			return m.HeapAlloc + m.StackInuse, runtime.NumGoroutine()
		}
		bytes, goroutines := measure()
		tickets := make([]*Ticket, n)
		for i := range tickets {
			tickets[i] = cl.Submit("k", WithWait(MaxWait))
		}
		if time.Sleep(time.Second); g.acquires.Load() != n {
			t.Fatalf("%d of %d acquires have arrived", g.acquires.Load(), n)
		}
		bytesNow, goroutinesNow := measure()
		each := (bytesNow - bytes) / n
		t.Logf("%d bytes each, %d goroutines more", each, goroutinesNow-goroutines)
		if each >= 1024 {
			t.Errorf("a pending acquire costs %d bytes", each)
		}
		// A second session, and the server's side of it.
		if more := goroutinesNow - goroutines; more > 8 {
			t.Errorf("%d goroutines for %d pending acquires", more, n)
		}
		runtime.KeepAlive(tickets)
	})
}

func BenchmarkPair(b *testing.B) {
	cl := newLoopbackGranter(b).client(b)
	b.ReportAllocs()
	for b.Loop() {
		acquireRelease(b, cl, "k")
	}
}

func BenchmarkDo(b *testing.B) {
	cl := newLoopbackGranter(b).client(b)
	b.ReportAllocs()
	for b.Loop() {
		if err := cl.Do(b.Context(), "k", func(context.Context) error { return nil }); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkPairOf256(b *testing.B) {
	cl := newLoopbackGranter(b).client(b)
	b.ReportAllocs()
	b.SetParallelism(128)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			acquireRelease(b, cl, "k")
		}
	})
}

// lockContext is a context whose Err calls Lock.Err.
type lockContext struct {
	context.Context
	l *Lock
}

func (c lockContext) Err() error {
	return c.l.Err()
}

// A custom context may call into the client, so its methods must not be called under Client.mu. If they are,
// this test deadlocks.
func TestContextThatCallsTheClient(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cl := newGranter(t, nil).client(t)
		l, err := cl.Acquire(t.Context(), "k")
		if err != nil {
			t.Fatal(err)
		}
		over, cancel := context.WithCancel(t.Context())
		ctx := lockContext{over, l}
		other, err := cl.Acquire(ctx, "l")
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		_ = other.Release(ctx)
		if err := l.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
