package client

import (
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// maxClientDelay is how long a step may be prolonged because of this process. By then a node with the default
// --first-frame-timeout has closed the connection. It also bounds a TLS callback that hangs until its context ends.
const maxClientDelay = 10 * time.Second

// A stepTimer limits how long each round trip of a handshake waits for the node. A process that was paused or is short
// of CPU can need longer than that for its own part. Giving up then would discard the work of both sides, and the
// repeated handshakes would keep the process short of CPU.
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

// waitsForClient reports whether the handshake is computing, or has yet to read what the node has sent.
func (c *stepConn) waitsForClient() bool {
	// The socket comes first, because the handshake may empty it and leave Read between the two checks.
	return hasUnreadData(c.Conn) || !c.inIO.Load()
}

// watch returns the connection that the handshake must use in place of conn.
func (s *stepTimer) watch(conn net.Conn) net.Conn {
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
	s.renew()
}

// renew gives the step its whole limit from now on. Requires s.mu.
func (s *stepTimer) renew() {
	s.due = time.Now().Add(s.limit)
	s.postponed = false
	if s.timer == nil {
		s.timer = time.AfterFunc(s.limit, s.fire)
	} else {
		s.timer.Reset(s.limit)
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
	mayProlong := s.conn != nil && time.Since(s.began) < maxClientDelay
	switch {
	case stopped || restarted: // the step has ended meanwhile
	case mayProlong && s.conn.waitsForClient():
		s.renew()
	case late > pauseTolerance && !s.postponed:
		// A reply may be waiting where it cannot be seen, as while connecting or with a custom dialer.
		s.postponed = true
		s.timer.Reset(pauseTolerance)
	default:
		s.expire()
	}
}
