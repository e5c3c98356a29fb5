package client

import (
	"context"
	"crypto/tls"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/clientconf"
)

// maxClientDelay is the longest that a prolonged step lasts. By then a node with the default
// --first-frame-timeout has closed the connection.
const maxClientDelay = 10 * time.Second

// A stepTimer limits each round trip of a handshake. A process that was paused or is short of CPU can need longer than
// that for its own part. Giving up would discard the work of both sides, and the repeated handshakes would keep the
// process short of CPU. So a step that is waiting for this process when its time is up is prolonged.
type stepTimer struct {
	expire func()

	mu        sync.Mutex
	timer     *time.Timer
	conn      *stepConn // nil while connecting
	limit     time.Duration
	began     time.Time
	due       time.Time // zero once stopped
	postponed bool
}

// A stepConn shows whether a handshake is waiting for the node. A handshake reads and writes on one goroutine.
type stepConn struct {
	net.Conn
	inIO atomic.Bool
	// mayAwaitKeyStore is set from the call of GetClientCertificate to the end of the TLS handshake, except while
	// certificate files are read. The callback, or the key that it returns, may wait for a key store until the handshake's
	// context ends. If the store does not answer, prolonging the step would only delay the next attempt.
	mayAwaitKeyStore atomic.Bool
}

func (c *stepConn) Read(b []byte) (int, error) {
	c.inIO.Store(true)
	defer c.inIO.Store(false)
	return c.Conn.Read(b)
}

func (c *stepConn) Write(b []byte) (int, error) {
	c.inIO.Store(true)
	defer c.inIO.Store(false)
	return c.Conn.Write(b)
}

// handshakeTLS runs a TLS handshake on conn, which reads and writes through c. It replaces conf's GetClientCertificate.
func (c *stepConn) handshakeTLS(ctx context.Context, conn net.Conn, conf *tls.Config) (*tls.Conn, error) {
	if get := conf.GetClientCertificate; get != nil {
		conf.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			c.mayAwaitKeyStore.Store(true)
			return get(request)
		}
	}
	defer c.mayAwaitKeyStore.Store(false)

	// Reading certificate files prolongs the step. Handshakes that share the files read them in turn, so a process that
	// is short of CPU mostly waits there.
	ctx = clientconf.WithFileReporter(ctx, func(reading bool) { c.mayAwaitKeyStore.Store(!reading) })
	secured := tls.Client(conn, conf)
	return secured, secured.HandshakeContext(ctx)
}

// waitsForClient reports whether the handshake is computing, or has yet to read what the node has sent.
func (c *stepConn) waitsForClient() bool {
	if c.mayAwaitKeyStore.Load() {
		return false
	}
	// The socket comes first, because the handshake may empty it and leave Read between the two checks.
	return hasUnreadData(c.Conn) || !c.inIO.Load()
}

// watch returns the connection that the handshake must use in place of conn.
func (s *stepTimer) watch(conn net.Conn) *stepConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conn = &stepConn{Conn: conn}
	return s.conn
}

// start begins the next step.
func (s *stepTimer) start(limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.limit = limit
	s.began = time.Now()
	s.allow(limit)
}

// allow makes the step due after d. Requires s.mu.
func (s *stepTimer) allow(d time.Duration) {
	s.due = time.Now().Add(d)
	s.postponed = false
	if s.timer == nil {
		s.timer = time.AfterFunc(d, s.fire)
	} else {
		s.timer.Reset(d)
	}
}

func (s *stepTimer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = time.Time{}
	s.timer.Stop()
}

// fire runs when the runtime timer expires. It ends the step, unless the delay is this process's own.
func (s *stepTimer) fire() {
	runtime.Gosched() // a timer runs ahead of the goroutines that wait for the CPU, and the reader may be one
	s.mu.Lock()
	defer s.mu.Unlock()

	late := time.Since(s.due)
	stopped := s.due.IsZero()
	restarted := late < 0
	left := maxClientDelay - time.Since(s.began)
	switch {
	case stopped || restarted: // the step has ended meanwhile
	case left > 0 && s.conn != nil && s.conn.waitsForClient():
		s.allow(min(s.limit, left))
	case late > pauseTolerance && !s.postponed:
		// A reply may be waiting where it cannot be seen, as while connecting or with a custom dialer.
		s.postponed = true
		s.timer.Reset(pauseTolerance)
	default:
		s.expire()
	}
}
