package transport

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// peerConn is a connection that the Stream counts and can close.
type peerConn struct {
	net.Conn
	s    *Stream
	from atomic.Pointer[serverid.Name] // the dialer of an inbound Raft connection; otherwise nil
	once sync.Once
	err  error // the result of the first Close
}

// Close closes the connection and stops counting it. It is idempotent.
func (c *peerConn) Close() error {
	c.once.Do(func() {
		c.s.mu.Lock()
		delete(c.s.conns, c)
		c.s.mu.Unlock()
		c.err = c.Conn.Close()

		inboundRaft := c.from.Load() != nil
		if inboundRaft {
			select {
			case c.s.disconnects <- struct{}{}:
			default: // a signal is already queued
			}
		}
	})
	return c.err
}

// CloseWrite half-closes the connection if it supports that.
func (c *peerConn) CloseWrite() error {
	if t, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return t.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Reserve allows this many connections beyond Config.MaxConns, for those that are always open.
func (s *Stream) Reserve(conns int) { s.reserved.Store(int32(conns)) }

// track registers a connection, or returns why it is not allowed.
func (s *Stream) track(c net.Conn) (*peerConn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, errClosed
	case s.fenced:
		return nil, errFenced
	case len(s.conns) >= s.cfg.MaxConns+int(s.reserved.Load()):
		return nil, fmt.Errorf("%d peer connections are open, which is the limit set by --max-peer-conns", s.cfg.MaxConns)
	}

	pc := &peerConn{Conn: c, s: s}
	s.conns[pc] = struct{}{}
	return pc, nil
}

// closeConns closes the tracked connections that match.
func (s *Stream) closeConns(match func(*peerConn) bool) {
	s.mu.Lock()
	var matching []*peerConn
	for c := range s.conns {
		if match(c) {
			matching = append(matching, c)
		}
	}
	s.mu.Unlock()

	// Close takes s.mu.
	for _, c := range matching {
		_ = c.Close()
	}
}

func anyConn(*peerConn) bool { return true }

// isFrom reports whether the server opened this connection for Raft RPCs.
func (c *peerConn) isFrom(server raft.ServerID) bool {
	from := c.from.Load()
	return from != nil && from.ID() == server
}

// disconnect closes the connections that a server has opened to this node.
func (s *Stream) disconnect(server raft.ServerID) {
	s.closeConns(func(c *peerConn) bool { return c.isFrom(server) })
}

// Disconnects signals that at least one inbound Raft connection has closed since the last signal.
func (s *Stream) Disconnects() <-chan struct{} { return s.disconnects }

// ConnectedFrom reports whether the server has a Raft connection to this node.
func (s *Stream) ConnectedFrom(server raft.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.isFrom(server) {
			return true
		}
	}
	return false
}

// Fence permanently ends all traffic with peers. A node that has failed must not keep sending heartbeats
// while its process exits.
func (s *Stream) Fence() {
	s.mu.Lock()
	s.fenced = true
	s.mu.Unlock()
	s.closeConns(anyConn)
}

// Isolate ends or resumes all Raft traffic with peers, so that the node neither votes nor leads. Probes continue.
func (s *Stream) Isolate(isolated bool) {
	s.isolated.Store(isolated)
	if isolated {
		s.closeConns(anyConn) // a handshake tracks its connection before it reads the flag, so none is missed
	}
}
