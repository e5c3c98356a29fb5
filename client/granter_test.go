package client

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
	"github.com/holdfast-lock/holdfast/wire"
)

// granter is a leader that grants and releases everything, for tests that need no script. While mute is
// set, it does not answer acquires.
type granter struct {
	ln       net.Listener
	net      *memnet.Network // nil on loopback
	mute     atomic.Bool
	acquires atomic.Int64 // acquires received
	held     atomic.Int64 // grants not yet released
	token    atomic.Uint64
	wg       sync.WaitGroup
	mu       sync.Mutex
	conns    []net.Conn
}

// newGranter starts a granter on a network of its own, in virtual time.
func newGranter(t testing.TB, conf *tls.Config) *granter {
	network := memnet.New(1)
	ln, err := network.Host("server").Listen("server:1")
	if err != nil {
		t.Fatal(err)
	}
	g := serveGrants(t, ln, conf)
	g.net = network
	return g
}

// newLoopbackGranter starts a granter on a socket, in real time.
func newLoopbackGranter(t testing.TB) *granter {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveGrants(t, ln, nil)
}

func serveGrants(t testing.TB, ln net.Listener, conf *tls.Config) *granter {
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
	r := wire.NewRequestReader2(conn)
	var buf []byte
	for {
		var req wire.Request
		if err := r.Read(&req); err != nil {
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
	rep := wire.Reply{Op: req.Op, Owner: req.Owner}
	switch req.Op {
	case wire.OpHello:
		rep = wire.Reply{Op: wire.OpWelcome, Owner: req.Owner, ClusterID: prod.id, Version: wire.RevisionRuns, Text: []byte(prod.name)}
	case wire.OpPing:
		if isProbe(req.Owner) {
			rep = wire.Reply{Op: wire.OpLeader, Owner: req.Owner, Epoch: 1, Node: 1}
		}
	case wire.OpAcquire, wire.OpAcquireExt:
		if g.acquires.Add(1); g.mute.Load() {
			return wire.Reply{}
		}
		if req.Op == wire.OpAcquireExt {
			rep.Op = wire.OpGranted
		}
		rep.Token = g.token.Add(1)
		g.held.Add(1)
	case wire.OpRelease:
		g.held.Add(-1)
	case wire.OpCancel:
		return wire.Reply{}
	case wire.OpQuery, wire.OpFind:
		rep.Op = wire.OpState
	}
	return rep
}

// dial connects to a granter in virtual time, whatever the address.
func (g *granter) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return g.net.Host("client").Dial(ctx, network, "server:1")
}

func (g *granter) open(opts ...Option) (*Client, error) {
	if g.net == nil {
		return Open(context.Background(), []string{g.ln.Addr().String()}, opts...)
	}
	return Open(context.Background(), []string{"127.0.0.1:1"}, append([]Option{WithDialer(g.dial), withClock(testClock())}, opts...)...)
}

func (g *granter) client(t testing.TB, opts ...Option) *Client {
	t.Helper()
	cl, err := g.open(opts...)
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
