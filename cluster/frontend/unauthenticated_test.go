package frontend

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/wire"
)

// An unauthenticated client can leave at most 1 KiB unread.
func TestUnauthenticatedOutputIsLimited(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, _ *rulesFile) {
		p := b.dialNoRead()
		go func() { // blocks once the server stops reading: the pipe has no buffer
			frame, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpQuery, Owner: 1, Text: bytes.Repeat([]byte("k"), 500)})
			for {
				if _, err := p.conn.Write(frame); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		refusal, err := wire.AppendReply(nil, &wire.Reply{Op: wire.OpRefused, Code: wire.CodeForbidden, Text: make([]byte, 80)})
		if err != nil {
			t.Fatal(err)
		}
		b.srv.mu.Lock()
		defer b.srv.mu.Unlock()
		for s := range b.srv.sessions {
			s.flowMu.Lock()
			if held := s.inflight * len(refusal); s.inflight == 0 || held > 1<<10 {
				t.Errorf("%d replies are buffered for an unauthenticated client", s.inflight)
			}
			s.flowMu.Unlock()
		}
	})
}

// If authentication is required, sending other frames does not extend the deadline for it.
func TestAuthenticationDeadline(t *testing.T) {
	withRules(t, matrixRules, nil, func(b *harness, _ *rulesFile) {
		begin := time.Now()
		p := b.dial()
		for owner := uint64(1); time.Since(begin) < b.srv.cfg.FirstFrameTimeout-time.Second; owner++ {
			p.send(wire.Request{Op: wire.OpPing, Owner: owner})
			p.next(wire.OpPong, owner)
			time.Sleep(time.Second)
		}
		p.wantClosed()
		if took := time.Since(begin); took != b.srv.cfg.FirstFrameTimeout {
			t.Errorf("the session was closed after %v", took)
		}
		known := b.dialAs("billing")
		time.Sleep(time.Hour)
		known.send(wire.Request{Op: wire.OpPing, Owner: 1})
		known.next(wire.OpPong, 1)
	})
}

// On a TLS port, an idle connection times out and a plaintext client is told to use TLS.
func TestNoTLS(t *testing.T) {
	inBubble(t, tls13.configure(t, nil), func(b *harness) {
		begin := time.Now()
		b.dial().wantClosed()
		if took := time.Since(begin); took != b.srv.cfg.FirstFrameTimeout {
			t.Errorf("a silent connection was kept for %v", took)
		}
		p := b.dial() // a client that is not configured for TLS
		p.send(wire.Request{Op: wire.OpHello, Version: 1, Owner: 1}, acquire(2, "k", 0, 5))
		if r := p.next(wire.OpRefused, 0); !strings.Contains(string(r.Text), "TLS") {
			t.Errorf("refusal is %q, want it to mention TLS", r.Text)
		}
		p.wantClosed()
	})
}

// Idle unauthenticated connections are evicted for a client that authenticates. Authenticated sessions
// are never evicted.
func TestUnauthenticatedSessionsAreEvicted(t *testing.T) {
	withRules(t, matrixRules, func(c *Config) { c.MaxSessions = 3 }, func(b *harness, _ *rulesFile) {
		silent := []*peer{b.dial(), b.dial(), b.dial()}
		for range silent {
			known := b.dialAs("billing")
			silent[0].wantClosed()
			silent = silent[1:]
			known.send(wire.Request{Op: wire.OpPing, Owner: 2})
			known.next(wire.OpPong, 2)
		}
		b.dial().wantClosed()
	})
}

// A connection rejected by the per-address limit does not evict another address's session.
func TestRejectedConnectionEvictsNoOtherAddress(t *testing.T) {
	from := func(host byte) net.Conn { return addrConn{addr: &net.TCPAddr{IP: net.IPv4(10, 0, 0, host)}} }
	s := &Server{sessions: map[*session]struct{}{{}: {}}, cfg: Config{MaxSessions: 1}, log: slog.New(slog.DiscardHandler)}
	s.maxPerHost = 1
	s.hosts.Add(from(1), 1)
	other := from(2)
	s.unauthenticated.Enter(other)
	if s.reserveSlot(from(1)) != addressLimit || s.unauthenticated.Oldest() != other {
		t.Error("a session from another address was evicted")
	}
}

type addrConn struct {
	net.Conn
	addr net.Addr
}

func (a addrConn) RemoteAddr() net.Addr { return a.addr }

func TestOneAddressCannotHaveAllSessions(t *testing.T) {
	cfg := DefaultConfig()
	cfg.MaxSessionsPerAddress = 2
	table := seeded.NewTable()
	srv := New(cfg, table, newMemLog(table))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve(ln) }()
	defer func() {
		if err := errors.Join(srv.Shutdown(t.Context()), <-served); err != nil {
			t.Error(err)
		}
	}()
	// hello reports whether a connection from 127.0.0.host is served.
	hello := func(host byte) (net.Conn, bool) {
		c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}).Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		frame, _ := wire.AppendRequest(nil, &wire.Request{Op: wire.OpHello, Version: 1, Owner: 1})
		_, _ = c.Write(frame)
		_, err = c.Read(make([]byte, 1))
		return c, err == nil
	}
	first, ok1 := hello(1)
	second, ok2 := hello(1)
	third, ok3 := hello(1)
	other, ok4 := hello(2)
	for _, c := range []net.Conn{first, second, third, other} {
		defer c.Close()
	}
	if !ok1 || !ok2 || ok3 || !ok4 {
		t.Errorf("served: %v %v %v, and %v from another address", ok1, ok2, ok3, ok4)
	}
	_ = first.Close()
	for end := time.Now().Add(10 * time.Second); ; {
		c, ok := hello(1)
		_ = c.Close()
		if ok {
			return
		}
		if time.Now().After(end) {
			t.Fatal("closing a session did not free its slot")
		}
	}
}
