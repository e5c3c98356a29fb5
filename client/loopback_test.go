package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// granter is a loopback server that grants and releases everything. While mute is set, it does not answer
// acquires.
type granter struct {
	ln       net.Listener
	mute     atomic.Bool
	acquires atomic.Int64 // acquires received
	held     atomic.Int64 // grants not yet released
	token    atomic.Uint64
	wg       sync.WaitGroup
	mu       sync.Mutex
	conns    []net.Conn
}

func newGranter(t testing.TB, conf *tls.Config) *granter {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if conf != nil {
		ln = tls.NewListener(ln, conf)
	}
	g := &granter{ln: ln}
	g.wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			g.mu.Lock()
			g.conns = append(g.conns, conn)
			g.mu.Unlock()
			g.wg.Go(func() { g.serve(conn) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		g.hangUp()
		g.wg.Wait()
	})
	return g
}

// hangUp ends all connections.
func (g *granter) hangUp() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.conns {
		_ = c.Close()
	}
}

func (g *granter) serve(conn net.Conn) {
	defer conn.Close()
	r := wire.NewRequestReader(conn)
	var buf []byte
	for {
		var req wire.Request
		if r.Read(&req) != nil {
			return
		}
		if rep := g.answer(&req); rep.Op != 0 {
			buf, _ = wire.AppendReply(buf, &rep)
		}
		if !r.Buffered() && len(buf) > 0 {
			if _, err := conn.Write(buf); err != nil {
				return
			}
			buf = buf[:0]
		}
	}
}

// answer returns the reply to req, with a zero Op if none is to be sent.
func (g *granter) answer(req *wire.Request) wire.Reply {
	rep := wire.Reply{Op: req.Op, Owner: req.Owner, Version: req.Version}
	switch req.Op {
	case wire.OpAcquire:
		if g.acquires.Add(1); g.mute.Load() {
			return wire.Reply{}
		}
		rep.Token = g.token.Add(1)
		g.held.Add(1)
	case wire.OpRelease:
		g.held.Add(-1)
	case wire.OpCancel:
		return wire.Reply{}
	case wire.OpQuery:
		rep.Op = wire.OpState
	}
	return rep
}

func (g *granter) client(t testing.TB, opts ...Option) *Client {
	t.Helper()
	cl, err := Open(context.Background(), []string{g.ln.Addr().String()}, opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func acquireRelease(t testing.TB, cl *Client, key string) {
	l, err := cl.Acquire(context.Background(), key)
	if err == nil {
		err = l.Release(context.Background())
	}
	if err != nil {
		t.Error(err)
	}
}

func TestOverTCP(t *testing.T) {
	g := newGranter(t, nil)
	cl := g.client(t)
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() {
			for range 20 {
				acquireRelease(t, cl, "k")
			}
		})
	}
	wg.Wait()
}

// Callers cancel while their grant is in flight. Every grant is either delivered or released: none is
// leaked and none is released twice.
func TestCancellationLeaksNoGrant(t *testing.T) {
	g := newGranter(t, nil)
	cl := g.client(t)
	var wg sync.WaitGroup
	var got, gaveUp atomic.Int64
	for range 16 {
		wg.Go(func() {
			for range 400 {
				ctx, cancel := context.WithTimeout(context.Background(), rand.N(400*time.Microsecond))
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
	for end := time.Now().Add(transportTimeout); g.held.Load() != 0 && time.Now().Before(end); {
		if err := cl.Ping(context.Background()); err != nil { // queues behind the releases on at least one session
			t.Fatal(err)
		}
	}
	t.Logf("%d locks, %d gave up", got.Load(), gaveUp.Load())
	if left := g.held.Load(); left != 0 || got.Load() == 0 || gaveUp.Load() == 0 {
		t.Errorf("%d grants left", left)
	}
}

func TestOverTLS(t *testing.T) {
	srv := httptest.NewUnstartedServer(nil) // for its certificate
	srv.StartTLS()
	conf := srv.TLS.Clone()
	conf.NextProtos = nil
	pool := x509.NewCertPool()
	pool.AddCert(srv.Certificate())
	srv.Close()
	g := newGranter(t, conf)
	mine := &tls.Config{RootCAs: pool}
	acquireRelease(t, g.client(t, WithTLS(mine)), "k")
	asked := 0
	acquireRelease(t, g.client(t, WithTLSFrom(func() (*tls.Config, error) {
		switch asked++; asked {
		case 1:
			return nil, errors.New("the CA's file is being replaced")
		case 2:
			return nil, nil
		}
		return mine, nil
	})), "k")
	acquireRelease(t, newGranter(t, nil).client(t, WithTLS(nil)), "k")
	otherPool := x509.NewCertPool()
	otherPool.AddCert(otherCA(t))
	for name, conf := range map[string]*tls.Config{
		"system CAs": {}, "another CA": {RootCAs: otherPool}, "another name": {RootCAs: pool, ServerName: "elsewhere.example.org"},
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		if _, err := Open(ctx, []string{g.ln.Addr().String()}, WithTLS(conf)); err == nil {
			t.Errorf("%s: accepted the server's certificate", name)
		}
		cancel()
	}
}

// otherCA returns a CA that has signed no server certificate.
func otherCA(t *testing.T) *x509.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), crand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	raw, err := x509.CreateCertificate(crand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func TestAllocations(t *testing.T) {
	g := newGranter(t, nil)
	cl := g.client(t)
	n := testing.AllocsPerRun(500, func() { acquireRelease(t, cl, "k") })
	t.Logf("%v objects per lock and unlock, the server's among them", n)
	if n > 5 { // normally 3, but sync.Pool drops items under the race detector
		t.Errorf("%v objects per lock and unlock", n)
	}
}

// A pending acquire costs a little memory, but no goroutine and no runtime timer.
func TestTenThousandPendingAcquires(t *testing.T) {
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
	for end := time.Now().Add(time.Minute); g.acquires.Load() < n; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatalf("%d of %d acquires have arrived", g.acquires.Load(), n)
		}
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
}

func BenchmarkPair(b *testing.B) {
	cl := newGranter(b, nil).client(b)
	b.ReportAllocs()
	for b.Loop() {
		acquireRelease(b, cl, "k")
	}
}

func BenchmarkPairOf256(b *testing.B) {
	cl := newGranter(b, nil).client(b)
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
	t *testing.T
	l *Lock
}

func (c lockContext) Err() error {
	result := make(chan error, 1)
	go func() { result <- c.l.Err() }()
	select {
	case err := <-result:
		return err
	case <-time.After(5 * time.Second): // fail instead of deadlocking with the client
		c.t.Error("the client holds its mutex while calling the context")
		return nil
	}
}

// A custom context may call into the client, so its methods must not be called under Client.mu.
func TestContextThatCallsTheClient(t *testing.T) {
	cl := newGranter(t, nil).client(t)
	l, err := cl.Acquire(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	over, cancel := context.WithCancel(t.Context())
	ctx := lockContext{over, t, l}
	other, err := cl.Acquire(ctx, "l")
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	_ = other.Release(ctx)
	if err := l.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
