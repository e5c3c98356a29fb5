package frontend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/frontend/internal/nonblock"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Serve accepts sessions on ln until Close or Shutdown is called, and then returns nil. It may be called
// concurrently for several listeners.
func (s *Server) Serve(ln net.Listener) error {
	s.mu.Lock()
	if s.closing {
		s.mu.Unlock()
		return errors.Join(net.ErrClosed, ln.Close())
	}
	if _, isTCP := ln.Addr().(*net.TCPAddr); isTCP && !s.cfg.noPollers && s.pollers == nil {
		s.startPollers((runtime.GOMAXPROCS(0) + coresPerPoller - 1) / coresPerPoller)
	}
	s.listeners[ln] = struct{}{}
	s.active.Add(1)
	s.mu.Unlock()
	defer s.active.Done()

	backoff := time.Duration(0)
	for {
		conn, err := ln.Accept()
		if err == nil {
			backoff = 0
			s.admit(conn)
			continue
		}

		s.mu.Lock()
		closing := s.closing
		s.mu.Unlock()
		if closing {
			return nil
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept clients on %s: %w", ln.Addr(), err)
		}

		// Most likely the process is out of file descriptors, which clears as sessions end.
		backoff = min(max(2*backoff, 5*time.Millisecond), time.Second)
		s.log.Warn("failed to accept a client connection; retrying", "addr", ln.Addr(), "err", err, "pause", backoff)
		select {
		case <-time.After(backoff):
		case <-s.stop:
			return nil
		}
	}
}

// admit starts a session on a new connection, or refuses it at a limit.
func (s *Server) admit(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.reserveOrRefuse(conn, refuseHello) {
		return
	}

	conn = s.withPoller(conn)
	socket, _ := conn.(syscall.Conn)
	if s.cfg.TLS != nil {
		conn = nonblock.NewTLS(conn, s.cfg.TLS.Server)
	}

	sess := s.register(conn)
	sess.socket = socket
	s.active.Go(sess.run)
}

// register creates the session of a connection that has a slot. The caller holds s.mu.
func (s *Server) register(conn net.Conn) *session {
	mayAuthenticate := s.cfg.Access != nil || (s.cfg.TLS != nil && s.cfg.TLS.Asks())
	if mayAuthenticate {
		s.unauthenticated.Enter(conn)
	}

	sess := newSession(s, conn)
	s.sessions[sess] = struct{}{}
	s.noteSessions()
	s.stats.accepted.Add(1)
	s.stats.sessions.Add(1)
	return sess
}

// reserveOrRefuse reports whether conn has got a slot. If not, it refuses conn with answer. The caller holds s.mu.
func (s *Server) reserveOrRefuse(conn net.Conn, answer func(conn io.ReadWriter, reason string)) bool {
	if s.closing {
		s.stats.rejected.Add(1)
		_ = conn.Close()
		return false
	}

	limit := s.reserveSlot(conn)
	if limit == withinLimits {
		return true
	}
	s.stats.rejected.Add(1)
	s.refuse(conn, limit, answer)
	return false
}

// reserveSlot counts conn against the session limits, or returns the limit that keeps it out. If the total
// or per-address limit is reached, it evicts a standby session or the oldest unauthenticated one, so that idle
// connections cannot lock out a legitimate client that reconnects.
func (s *Server) reserveSlot(conn net.Conn) connLimit {
	if s.shedsHost(conn) {
		s.noteTurnedAway(memoryLimit)
		return memoryLimit
	}

	// Count the connections beyond each limit, including this one. A few may stay as spares until they have
	// authenticated, and then displace a session of another identity or are refused; see joinPools.
	host := hostOf(conn.RemoteAddr().String())
	hostExcess := s.hosts.Add(conn, 1) - s.maxPerHost
	totalExcess := len(s.sessions) + 1 - s.cfg.MaxSessions
	hasSpare := hostExcess <= s.pools[host].spare() && totalExcess <= s.pools[allHosts].spare()

	fits := true
	limit := totalLimit
	flag := "--max-sessions"
	switch {
	case hostExcess > 0:
		limit = addressLimit
		flag = "--max-sessions-per-address"
		fits = s.evictStandby(host) || hasSpare || s.evictUnauthenticated(s.unauthenticated.OldestLike(conn))
	case totalExcess > 0:
		fits = s.evictStandby(allHosts) || hasSpare || s.evictUnauthenticated(s.unauthenticated.Oldest())
	}
	if fits {
		return withinLimits
	}

	s.hosts.Add(conn, -1)
	s.noteTurnedAway(limit)
	if s.allowWarning() {
		s.log.Warn("refused a connection", "from", conn.RemoteAddr(), "limit", flag, "reason", limit.reason(&s.cfg))
	}
	return limit
}

// evictUnauthenticated closes conn, and reports whether there was one.
func (s *Server) evictUnauthenticated(conn net.Conn) bool {
	if conn == nil {
		return false
	}
	s.stats.rejected.Add(1)
	forceClose(conn)
	return true
}

// Close stops accepting sessions; existing sessions continue. For a graceful stop, call Close, transfer
// leadership, then call Shutdown.
func (s *Server) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for ln := range s.listeners {
		_ = ln.Close()
	}
	s.refusals.closeAll()
}

// startGracePeriods starts the grace periods of all sessions, paced like announcements. The node is still a voter, and
// closing thousands of sessions at once would keep it from answering Raft.
func (s *Server) startGracePeriods(ctx context.Context) {
	const batch = 64
	s.mu.Lock()
	sessions := slices.Collect(maps.Keys(s.sessions))
	s.mu.Unlock()

	for i, sess := range sessions {
		if i > 0 && i%batch == 0 && ctx.Err() == nil {
			time.Sleep(spreadOf(len(sessions)) * batch / time.Duration(len(sessions)))
			runtime.Gosched() // see Server.run
		}
		sess.startGrace()
	}
}

// Shutdown stops accepting sessions, answers queued requests with Moved and closes every session
// gracefully. If ctx is done first, it aborts the remaining sessions. It then stops the sequencer.
func (s *Server) Shutdown(ctx context.Context) error {
	s.Close()
	s.Follow()
	s.startGracePeriods(ctx)

	done := make(chan struct{})
	go func() {
		s.active.Wait()
		close(done)
	}()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = ctx.Err()
		s.mu.Lock()
		for sess := range s.sessions {
			sess.abort()
		}
		s.mu.Unlock()
	}

	// Stop the sequencer before waiting for the aborted sessions, which may be blocked on its channels.
	s.stopOnce.Do(func() { close(s.stop) })
	<-done
	<-s.stopped
	s.stopPollers()
	return err
}

// Listen returns a TCP listener for Serve with a dead-peer timeout (keepalive and TCP_USER_TIMEOUT). A
// connection to an unresponsive host fails after about ten seconds, or twenty if the server wrote to it
// in the meantime. Without this, a client that lost power would still be granted every lock it had
// queued for.
func Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: tcp.KeepAlive, Control: tcp.SetUserTimeout}
	lc.SetMultipathTCP(false) // MPTCP does not support TCP_USER_TIMEOUT
	return lc.Listen(context.Background(), "tcp", addr)
}
