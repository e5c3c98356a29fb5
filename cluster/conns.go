package cluster

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// peerConn is a connection that the stream can close.
type peerConn struct {
	net.Conn
	s       *peerStream
	outRaft bool
	from    atomic.Pointer[serverid.Name] // who dialled and has proven it; nil for others
	once    sync.Once
	err     error
}

func (c *peerConn) Close() error {
	c.once.Do(func() {
		c.s.mu.Lock()
		delete(c.s.conns, c)
		c.s.mu.Unlock()
		c.err = c.Conn.Close()
	})
	return c.err
}

// CloseWrite ends our writing side where the connection can.
func (c *peerConn) CloseWrite() error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.CloseWrite()
	}
	return errors.ErrUnsupported
}

// track counts a connection in, or says why not.
func (s *peerStream) track(c net.Conn, outRaft bool) (*peerConn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, errClosed
	case s.fenced:
		return nil, errFenced
	case outRaft && time.Now().Before(s.muted):
		return nil, errMuted
	case len(s.conns) >= s.max:
		return nil, fmt.Errorf("%d peer connections are open, the most that --max-peer-conns allows", s.max)
	}
	pc := &peerConn{Conn: c, s: s, outRaft: outRaft}
	s.conns[pc] = struct{}{}
	return pc, nil
}

// closeConns closes the tracked connections that match.
func (s *peerStream) closeConns(match func(*peerConn) bool) {
	s.mu.Lock()
	var victims []*peerConn
	for c := range s.conns {
		if match(c) {
			victims = append(victims, c)
		}
	}
	s.mu.Unlock()
	for _, c := range victims {
		_ = c.Close()
	}
}

func all(*peerConn) bool { return true }

// hangUp closes the connections that a server has to us.
func (s *peerStream) hangUp(server raft.ServerID) {
	s.closeConns(func(c *peerConn) bool { from := c.from.Load(); return from != nil && from.ID() == server })
}

// fence ends all traffic with peers for good: a node whose disk fails must not
// go on sending heartbeats while its process is on the way out.
func (s *peerStream) fence() {
	s.mu.Lock()
	s.fenced = true
	s.mu.Unlock()
	s.closeConns(all)
}

// mute holds back our own raft messages for d, so that the leader's lease runs
// out and the others elect another.
func (s *peerStream) mute(d time.Duration) {
	s.mu.Lock()
	s.muted = time.Now().Add(d)
	s.mu.Unlock()
	s.closeConns(func(c *peerConn) bool { return c.outRaft })
}
