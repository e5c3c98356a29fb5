package frontend

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm/seeded"
	"github.com/holdfast-lock/holdfast/wire"
)

// stubConn is a connection that discards its output and is never read.
type stubConn struct {
	net.Conn
	addr    net.TCPAddr
	onClose func()
}

func newStubConn(host int) *stubConn {
	return &stubConn{addr: net.TCPAddr{IP: net.IPv4(10, byte(host>>16), byte(host>>8), byte(host))}}
}

func (c *stubConn) RemoteAddr() net.Addr             { return &c.addr }
func (c *stubConn) Write(p []byte) (int, error)      { return len(p), nil }
func (c *stubConn) SetWriteDeadline(time.Time) error { return nil }
func (c *stubConn) Close() error                     { c.onClose(); return nil }

// stubFleet is a follower whose sessions have neither sockets nor readers.
type stubFleet struct {
	tb      testing.TB
	srv     *Server
	evicted []*session // closed by the server, and still registered
}

func newStubFleet(tb testing.TB, total, perAddress int) *stubFleet {
	cfg := DefaultConfig()
	cfg.MaxSessions = total
	cfg.MaxSessionsPerAddress = perAddress
	table := seeded.NewTable()
	srv := New(cfg, table, newMemLog(table))
	tb.Cleanup(func() {
		close(srv.stop)
		<-srv.stopped
	})
	return &stubFleet{tb: tb, srv: srv}
}

// accept returns the session of a new connection from host, or nil if that is refused.
func (f *stubFleet) accept(host int) *session {
	conn := newStubConn(host)
	f.srv.mu.Lock()
	defer f.srv.mu.Unlock()
	if f.srv.reserveSlot(conn) != withinLimits {
		return nil
	}
	sess := f.srv.register(conn)
	conn.onClose = func() { f.evicted = append(f.evicted, sess) }
	return sess
}

// endEvicted does what the readers of the evicted sessions would.
func (f *stubFleet) endEvicted() {
	for _, sess := range f.evicted {
		f.srv.unregister(sess)
	}
	f.evicted = f.evicted[:0]
}

// These put a new session into a state.

func (f *stubFleet) ordinary(*session) {}

func (f *stubFleet) unauthenticated(s *session) { f.srv.unauthenticated.Enter(s.conn) }

func (f *stubFleet) standby(s *session) {
	hello := wire.Request{Op: wire.OpHello, Version: wire.Version2, Owner: wire.StandbyOwner}
	if err := s.handleHandshake(&hello); err != nil {
		f.tb.Fatal(err)
	}
	s.out.drain()
}

func (f *stubFleet) busyStandby(s *session) {
	f.standby(s)
	s.acquireSlot(false)
}

func atFleetSizes(b *testing.B, name string, run func(b *testing.B, clients int)) {
	for _, clients := range []int{10_000, 100_000} {
		b.Run(fmt.Sprintf("%s/clients=%d", name, clients), func(b *testing.B) { run(b, clients) })
	}
}

// BenchmarkLimitAccept measures one more connection to a follower at a session limit. All sessions are in the same
// state, and each has its own address. The worst cases are those in which none can be evicted.
func BenchmarkLimitAccept(b *testing.B) {
	for perAddress, limit := range []string{"total", "address"} {
		for _, state := range []struct {
			name      string
			enter     func(*stubFleet, *session)
			evictable bool
		}{
			{"standby", (*stubFleet).standby, true},
			{"busy", (*stubFleet).busyStandby, false},
			{"ordinary", (*stubFleet).ordinary, false},
			{"unauthenticated", (*stubFleet).unauthenticated, true},
		} {
			atFleetSizes(b, limit+"/"+state.name, func(b *testing.B, clients int) {
				f := newStubFleet(b, clients, perAddress)
				empty := liveMemory(true)
				for host := range clients {
					state.enter(f, f.accept(host))
				}
				bytes := liveMemory(true) - empty
				for b.Loop() {
					sess := f.accept(0)
					if admitted := sess != nil; admitted != state.evictable {
						b.Fatalf("admitted: %v", admitted)
					}
					if sess != nil {
						state.enter(f, sess)
						f.endEvicted()
					}
				}
				b.ReportMetric(float64(bytes/clients), "B/session")
			})
		}
	}
}

// BenchmarkLimitAuthenticate measures what the session limits add to an authentication: while all other sessions have
// yet to authenticate, and on a full node where each has its own identity.
func BenchmarkLimitAuthenticate(b *testing.B) {
	atFleetSizes(b, "pending", func(b *testing.B, clients int) {
		f := newStubFleet(b, clients, 0)
		for host := range clients {
			f.unauthenticated(f.accept(host))
		}
		conn := newStubConn(0)
		for b.Loop() {
			f.srv.unauthenticated.Enter(conn)
			f.srv.unauthenticated.Leave(conn)
		}
	})
	atFleetSizes(b, "identities", func(b *testing.B, clients int) {
		f := newStubFleet(b, clients, 0)
		empty := liveMemory(true)
		for host := range clients {
			if err := f.srv.admitIdentity(f.accept(host), fmt.Sprint(host)); err != nil {
				b.Fatal(err)
			}
		}
		bytes := liveMemory(true) - empty
		sess := f.accept(clients)
		for b.Loop() {
			if f.srv.admitIdentity(sess, "another") == nil {
				b.Fatal("a full node admitted the session")
			}
		}
		b.ReportMetric(float64(bytes/clients), "B/session")
	})
}
