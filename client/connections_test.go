package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// serveOnce serves one connection and reports the error that ends it. answer returns 0 to send no reply.
func serveOnce(t *testing.T, answer func(wire.Op) wire.Op) (addr string, ended <-chan error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String(), background(func() error {
		conn, err := ln.Accept()
		for r := wire.NewRequestReader2(conn); err == nil; {
			var req wire.Request
			if err = r.Read(&req); err != nil {
				break
			}
			op := wire.OpWelcome
			if req.Op != wire.OpHello {
				op = answer(req.Op)
			}
			if op != 0 {
				buf, _ := wire.AppendReply(nil, &wire.Reply{Op: op, Owner: req.Owner, ClusterID: prod.id, Version: wire.Version2})
				_, err = conn.Write(buf)
			}
		}
		return err
	})
}

// An aborted session is reset, which discards data in flight, so an abandoned request cannot arrive later.
func TestAbortedSessionIsReset(t *testing.T) {
	came := make(chan struct{})
	addr, ended := serveOnce(t, func(op wire.Op) wire.Op {
		switch op {
		case wire.OpAcquire:
			close(came)
		case wire.OpPing:
			return wire.OpPong
		}
		return 0
	})
	cl, err := Open(t.Context(), []string{addr}, WithLabel(""))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	cl.Submit("k")
	<-came
	cl.mu.Lock()
	cl.sessions[0].abort(errNoReply)
	cl.unlock()
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("server read error %v, want ECONNRESET", err)
	}
}

// Leader discovery connects many times a second, so it resets connections instead of leaving them in
// TIME_WAIT.
func TestFollowerConnectionIsReset(t *testing.T) {
	addr, ended := serveOnce(t, func(wire.Op) wire.Op { return wire.OpMoved })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opening := background(func() error { _, err := Open(ctx, []string{addr}, WithLabel("")); return err })
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("server read error %v, want ECONNRESET", err)
	}
	cancel()
	<-opening
}

// The next leader is found even if DNS fails together with the old one.
func TestNextLeaderIsFoundWithoutDNS(t *testing.T) {
	nodes := map[string]*granter{"a.test:1": newGranter(t, nil), "b.test:1": newGranter(t, nil)}
	var dnsDown atomic.Bool
	p := tcp.NewDialer(dnsFallbackDelay)
	at := map[string]net.IP{"a.test": net.IPv4(127, 0, 0, 2), "b.test": net.IPv4(127, 0, 0, 3)}
	p.Resolve = func(ctx context.Context, host string) ([]net.IPAddr, error) {
		if dnsDown.Load() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return []net.IPAddr{{IP: at[host]}}, nil
	}
	p.Connect = func(ctx context.Context, network, addr string) (net.Conn, error) {
		for name, g := range nodes {
			if host, _, _ := net.SplitHostPort(name); addr == at[host].String()+":1" {
				return (&net.Dialer{}).DialContext(ctx, network, g.ln.Addr().String())
			}
		}
		return nil, fmt.Errorf("no server at %s", addr)
	}
	cl, err := Open(t.Context(), slices.Collect(maps.Keys(nodes)), func(c *config) { c.dialer = p })
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for end := time.Now().Add(20 * time.Second); p.Cached("a.test:1") == nil || p.Cached("b.test:1") == nil; runtime.Gosched() {
		if time.Now().After(end) {
			t.Fatal("the names were not resolved")
		}
	}
	dnsDown.Store(true)
	for _, g := range nodes { // close the connections to whichever node was in use
		g.hangUp()
	}
	if err := cl.Ping(t.Context()); err != nil { // Ping, because an acquire could still be sent on a closing connection
		t.Errorf("the next leader is not found: %v", err)
	}
}

// addresslessConn is a connection without a remote address, as a tunnel's may be.
type addresslessConn struct{ net.Conn }

func (addresslessConn) RemoteAddr() net.Addr { return nil }

func TestConnectionsWithoutAddress(t *testing.T) {
	cl, err := Open(t.Context(), []string{"n1.test:1"}, WithDialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, network, newGranter(t, nil).ln.Addr().String())
		return addresslessConn{c}, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	cl.Close()
}
