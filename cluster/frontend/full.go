package frontend

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/wire"
)

// A client cannot tell a full node that just closes its connection from one that has failed. So the node keeps a
// connection that gets no session open for one request, and answers with the limit. Such connections are outside the
// session limits, so they have their own: a number at a time, for the descriptors, and a rate, for the CPU.

const (
	// The number of refusals in progress is at most an eighth of MaxSessions, within these bounds. Their descriptors
	// come out of those that the node reserves for itself, which are few under a low open-file limit.
	minRefusals, maxRefusals = 8, 64
	// The mean time between refusals. Connections that arrive faster are closed at once. TLS costs a handshake.
	plainRefusalInterval = time.Second / 2000
	tlsRefusalInterval   = time.Second / 100
	// refusalTimeout limits a whole refusal. It allows for three round trips to a distant client.
	refusalTimeout = 3 * time.Second
	// maxRefusedBytes limits the input that is discarded after the answer. The largest HTTP request fits.
	maxRefusedBytes = 64 << 10
	// warningPeriod is how long Stats reports that a connection was turned away.
	warningPeriod = time.Minute
)

// connLimit is a limit that keeps a connection from getting a session.
type connLimit int

const (
	withinLimits connLimit = iota
	totalLimit
	addressLimit
	memoryLimit
)

// describe names the limit and its remedy. The text follows "has reached".
func (l connLimit) describe(cfg *Config) string {
	switch {
	case l == memoryLimit:
		return "its memory limit: give the node more memory, or close unused clients"
	case l == addressLimit:
		return fmt.Sprintf("its limit of %d connections from one address (--max-sessions-per-address): "+
			"raise that setting, or close unused clients", cfg.MaxSessionsPerAddress)
	case cfg.OpenFileLimit > 0:
		return fmt.Sprintf("its limit of %d connections (--max-sessions, lowered to fit the open-file limit of %d): "+
			"restart the node with a higher open-file limit (ulimit -n, LimitNOFILE), or close unused clients", cfg.MaxSessions, cfg.OpenFileLimit)
	}
	return fmt.Sprintf("its limit of %d connections (--max-sessions): raise that setting, or close unused clients", cfg.MaxSessions)
}

// reason returns what a refused client is told.
func (l connLimit) reason(cfg *Config) string { return "the node has reached " + l.describe(cfg) }

// turnedAway records that a limit has kept a client out.
type turnedAway struct {
	limit connLimit
	at    time.Duration // monotonic
}

// refusals holds the connections that are being told of a limit.
type refusals struct {
	latest atomic.Pointer[turnedAway]

	// Guarded by Server.mu.
	open      secure.PendingConns
	drainedAt time.Duration // monotonic time at which the leaky bucket of allow is empty
}

// allow reports whether one more refusal keeps to the rate, and then counts it. It is a leaky bucket that holds a
// second's worth of refusals.
func (r *refusals) allow(now, interval time.Duration) bool {
	drainedAt := max(r.drainedAt, now) + interval
	if drainedAt > now+time.Second {
		return false
	}
	r.drainedAt = drainedAt
	return true
}

// closeAll ends the refusals in progress.
func (r *refusals) closeAll() {
	for conn := r.open.Oldest(); conn != nil; conn = r.open.Oldest() {
		_ = conn.Close()
	}
}

func (s *Server) noteTurnedAway(limit connLimit) {
	s.refusals.latest.Store(&turnedAway{limit, s.mono()})
}

// sessionLimitWarning returns the value of Stats.SessionLimitWarning.
func (s *Server) sessionLimitWarning() string {
	if s.stats.sessions.Load() >= int64(s.cfg.MaxSessions) {
		return "has reached " + totalLimit.describe(&s.cfg)
	}
	latest := s.refusals.latest.Load()
	if latest != nil && s.mono()-latest.at < warningPeriod {
		return "has turned connections away in the last minute, at " + latest.limit.describe(&s.cfg)
	}
	return ""
}

// refuse closes a connection that has no slot. If the rate allows, it first has answer tell the client of the limit,
// on another goroutine. The caller holds s.mu.
func (s *Server) refuse(raw net.Conn, limit connLimit, answer func(conn io.ReadWriter, reason string)) {
	interval := plainRefusalInterval
	if s.cfg.TLS != nil {
		interval = tlsRefusalInterval
	}
	if !s.refusals.allow(s.mono(), interval) {
		_ = raw.Close()
		return
	}

	// Close the oldest instead of the newest, so that silent connections cannot keep the answer from a prompt client.
	open, _ := s.refusals.open.Enter(raw)
	maxOpen := min(max(s.cfg.MaxSessions/8, minRefusals), maxRefusals)
	if open > maxOpen {
		_ = s.refusals.open.Oldest().Close()
	}

	s.active.Go(func() {
		s.runRefusal(raw, limit, answer)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refusals.open.Leave(raw)
	})
}

// runRefusal lets answer read a request and reply to it, and closes the connection.
func (s *Server) runRefusal(raw net.Conn, limit connLimit, answer func(conn io.ReadWriter, reason string)) {
	_ = raw.SetDeadline(time.Now().Add(refusalTimeout))
	conn := raw
	if s.cfg.TLS != nil {
		conn = s.cfg.TLS.Server(raw) // the first read runs the handshake
	}
	defer conn.Close()
	defer raw.Close() // first, so that TLS does not wait to send close_notify

	answer(conn, limit.reason(&s.cfg))

	// Closing with unread input would reset the connection, and could lose the answer.
	if half, ok := raw.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, maxRefusedBytes)
	}
}

// refuseHello answers a hello that asks to subscribe with CodeSessionLimit. Any other first frame gets no answer,
// because clients that do not subscribe are older than that code, and take every refusal for permanent.
func refuseHello(conn io.ReadWriter, reason string) {
	var req wire.Request
	err := wire.NewRequestReader2(conn).Read(&req)
	subscribes := err == nil && req.Op == wire.OpHello && req.Version == wire.Version2 && req.Owner == wire.StandbyOwner
	if !subscribes {
		return
	}

	refusal := wire.Reply{Op: wire.OpRefused, Code: wire.CodeSessionLimit, Owner: req.Owner, Text: []byte(reason)}
	frame, _ := wire.AppendReply(nil, &refusal)
	_, _ = conn.Write(frame)
}
