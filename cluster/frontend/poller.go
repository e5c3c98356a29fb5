package frontend

import (
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
)

// A session that sends one request at a time costs its reader goroutine two reads per request, the second
// only to find the socket empty, and a wakeup of the sequencer. Between requests, such a reader therefore
// lends its session to a poller, which reads each ready socket once and passes the requests of all of them to
// the sequencer together.
//
// The poller handles only what cannot block. For anything else it hands the session back to its reader:
// backpressure, an incomplete frame or TLS record, a deadline, an error or the end of the session. The rules for
// those exist only in the reader.

const (
	// pollReadSize is the most input that a poller takes from a session at once. A session that sends more
	// is served better by its own goroutine, which can decode in parallel with the others.
	pollReadSize = 1024
	// pollRequests is the most in-flight slots that pollReadSize bytes can take: the shortest frames, and
	// then one invalid byte, whose refusal takes a slot too.
	pollRequests = pollReadSize/len("P........\n") + 1
	// coresPerPoller is the number of cores for which one poller is started.
	coresPerPoller = 4
)

// One call of readSome must be able to take all of a poller's input.
const _ = uint(readChunk - pollRequests)

// polledConn is a TCP connection that a poller can wait for. It is a nonblock.Socket, and so is TLS on top of it.
type polledConn struct {
	*net.TCPConn
	raw    syscall.RawConn
	poller *poller
	id     int32
	// interrupt wakes the reader while the session is lent. Like a blocked Read, it must notice a new
	// deadline and Close.
	interrupt chan struct{}
}

// wake ends the reader's wait in lend. It never blocks.
func (c *polledConn) wake() {
	select {
	case c.interrupt <- struct{}{}:
	default:
	}
}

func (c *polledConn) Close() error {
	defer c.wake()
	return c.TCPConn.Close()
}

func (c *polledConn) SetReadDeadline(t time.Time) error {
	defer c.wake()
	return c.TCPConn.SetReadDeadline(t)
}

// poller is one readiness loop.
type poller struct {
	srv   *Server
	ready *readySet
	// mu is held from the first read of a round until its requests are delivered, so that a reader that takes
	// its session back cannot overtake them.
	mu       sync.Mutex
	sessions map[int32]*session // guarded by mu; the lent sessions, by polledConn.id
	buf      [pollReadSize]byte
}

// withPoller returns conn wrapped for a poller, if it is a TCP connection and this system has pollers. The
// caller holds s.mu.
func (s *Server) withPoller(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || len(s.pollers) == 0 {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}

	s.polledConns++
	return &polledConn{TCPConn: tcp, raw: raw, id: int32(s.polledConns),
		poller: s.pollers[s.polledConns%uint32(len(s.pollers))], interrupt: make(chan struct{}, 1)}
}

// startPollers starts up to n pollers. Without any, every session is read by its own goroutine.
func (s *Server) startPollers(n int) {
	for range n {
		ready, err := newReadySet()
		if err != nil {
			return
		}
		p := &poller{srv: s, ready: ready, sessions: make(map[int32]*session)}
		s.pollers = append(s.pollers, p)
		s.polling.Go(func() { ready.run(p.round) })
	}
}

// stopPollers must be called after all sessions have ended.
func (s *Server) stopPollers() {
	for _, p := range s.pollers {
		p.ready.close()
	}
	s.polling.Wait()
}

// lend lets the poller read the session, and returns once the reader must continue. The error is one that
// readSome has returned to the poller.
func (s *session) lend(c *polledConn) error {
	// Discard a stale signal, such as one from the reader's own deadlines. No cause is lost: pollable notices a grace
	// period or an abort, and add fails on a closed socket.
	select {
	case <-c.interrupt:
	default:
	}
	if !s.pollable() {
		return nil
	}

	p := c.poller
	p.mu.Lock()
	idIsFree := p.sessions[c.id] == nil // IDs wrap around
	lent := idIsFree && p.ready.add(c) == nil
	if lent {
		p.sessions[c.id] = s
	}
	p.mu.Unlock()
	if !lent {
		return nil
	}

	<-c.interrupt

	// Taking the mutex waits for a round that is reading the session.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.remove(s, c)
	return s.pollErr
}

// pollable reports whether the session needs no read deadline, and has room for any input of pollReadSize.
func (s *session) pollable() bool {
	needsDeadline := !s.gotFrame || s.mustAuthenticate() || s.graceStarted()
	if needsDeadline || s.hasBufferedInput() || s.srv.congested() {
		return false
	}

	s.flowMu.Lock()
	defer s.flowMu.Unlock()
	hasSlots := s.inflight+pollRequests <= s.maxInflight
	hasQuota := s.quotaUsed+pollRequests <= sessionQuota
	return !s.closing && hasSlots && hasQuota
}

// hasBufferedInput reports whether input has left the socket and is not yet decoded. No readiness event announces it.
func (s *session) hasBufferedInput() bool {
	inTLS := s.tls != nil && s.tls.Buffered()
	return inTLS || len(s.unread) > 0 || s.read.Partial() || s.read.Buffered()
}

// remove stops polling a session, unless that has been done already. The caller holds p.mu.
func (p *poller) remove(s *session, c *polledConn) {
	if p.sessions[c.id] == s {
		delete(p.sessions, c.id)
		p.ready.remove(c)
	}
}

// round reads the sessions that are ready and delivers their requests as one chain.
func (p *poller) round(ids []int32) {
	p.mu.Lock()
	defer p.mu.Unlock()

	var first *inbound
	link := &first // where the next batch is attached
	urgent := false
	for _, id := range ids {
		s := p.sessions[id]
		if s == nil { // its reader has taken it back since the event
			continue
		}

		staysLent := s.pollable() && p.read(s)
		if s.in != nil {
			in := s.takeInbound()
			*link = in
			link = &in.next
			urgent = urgent || !staysLent || !in.onlyRenewals()
		}
		if !staysLent {
			c := s.socket.(*polledConn)
			p.remove(s, c)
			c.wake()
		}
	}

	if first != nil {
		p.srv.deliver(first, urgent)
	}
}

// read decodes the input of a session that is ready. It returns false if the reader must take over.
func (p *poller) read(s *session) bool {
	n, err := s.conn.(nonblock.Socket).TryRead(p.buf[:])
	if n == len(p.buf) {
		// There may be more input. The reader decodes all of it, from a copy, because the next session reuses the buffer.
		s.unread = append([]byte(nil), p.buf[:]...)
		return false
	}

	if n > 0 {
		s.unread = p.buf[:n]
		s.polled = true
		err = s.readSome()
		s.unread = nil
		s.polled = false
		s.out.flush() // readSome answers invalid and forbidden requests itself
	}

	if err != nonblock.ErrWouldBlock {
		s.pollErr = err
	}
	return s.pollErr == nil && !s.hasBufferedInput()
}
