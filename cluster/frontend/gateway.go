package frontend

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// This file is the entry point for gateways: servers in this process that speak another protocol.

// ErrNoReply means that a call's session ended without a reply. The request may have been executed.
var ErrNoReply = errors.New("the session ended without a reply")

// Conn is a connection that a gateway reads and writes itself. It counts as one session: against the
// limits, in the statistics, and for Shutdown, which waits for its Detach. The server closes it when it
// would close a session. Its methods must not be called concurrently.
type Conn struct {
	sess      *session // stands for the connection in the limits and statistics; it has no reader
	encrypted bool
	overLimit error  // why the latest identity may not have this session
	frames    []byte // the buffer of each call's input
}

// attachedConn hides the type of a gateway's socket, which its session must not read or write.
type attachedConn struct{ net.Conn }

// Attach admits a TCP connection, over which the gateway runs TLS if Config.TLS is set. If the server is closing or a
// session limit is reached, Attach returns nil and the server closes the connection. Unless it has too many of those,
// it first calls answer on another goroutine, to read one request and reply with the reason. The server has put TLS
// and a deadline on that conn.
func (s *Server) Attach(raw net.Conn, answer func(conn io.ReadWriter, reason string)) *Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.reserveOrRefuse(raw, answer) {
		return nil
	}

	s.active.Add(1)
	return &Conn{sess: s.register(&attachedConn{raw}), encrypted: s.cfg.TLS != nil}
}

// Detach must be called once, when the connection is closed and no call is running.
func (c *Conn) Detach() {
	c.sess.srv.unregister(c.sess)
	c.sess.srv.active.Done()
}

// Authenticate returns the identity of one request, from the name in the connection's verified certificate
// and from the request's secret. Either may be empty. Unlike a session's, the identity can differ between
// requests, because a proxy may share the connection among its callers. It fails if the server has access rules
// and the request has no valid credential; the gateway then closes the connection, so that each guess costs one.
func (c *Conn) Authenticate(certified, secret string) (identity string, err error) {
	s := c.sess
	rules := c.sess.srv.cfg.Access

	identity = certified
	switch {
	case rules == nil:
	case secret != "":
		identity, err = s.checkSecret([]byte(secret), c.encrypted)
	case certified == "":
		err = errors.New("not authenticated: present a certificate or secret")
	default:
		s.credential.Store(&credential{identity: certified})
	}

	if err != nil {
		s.recordDenial("", err.Error())
	} else if rules == nil || rules.Knows(identity) {
		c.overLimit = s.srv.admitIdentity(s, identity)
	}
	return identity, err
}

// Call runs one request on a version 2 session of its own, which ends with the reply or with ctx. It passes
// the reply to deliver and returns deliver's error. An error from deliver means that the caller cannot have
// received the reply, so a grant is released. The Text of a Busy reply names the limit.
//
// If deliver was not called, the error is a *wire.Refusal for a malformed request or label, or ErrNoReply.
func (c *Conn) Call(ctx context.Context, identity, label string, req *wire.Request, deliver func(*wire.Reply) error) error {
	// The session reads the same frames as one on a socket: a hello with the label, and then the request.
	hello := wire.Request{Op: wire.OpHello, Version: wire.Version2, Text: []byte(label)}
	frames, err := wire.AppendRequest(c.frames[:0], &hello)
	if err != nil {
		return err
	}
	c.frames, err = wire.AppendRequest(frames, req)
	if err != nil {
		return err
	}

	if c.overLimit != nil {
		return deliver(&wire.Reply{Op: wire.OpBusy, Owner: req.Owner, Text: []byte(c.overLimit.Error())})
	}

	c.sess.usedAt.Store(int64(c.sess.srv.mono()))
	conn := &callConn{from: callAddr(c.sess.addr), frames: c.frames, ctx: ctx, deliver: deliver, err: ErrNoReply}
	sess := newSession(c.sess.srv, conn)
	conn.out = sess.out
	sess.identity = identity
	sess.pooledAs = identity // the Conn is in the session pools already, so the call must not join them
	sess.out.wake = make(chan struct{}, 1)

	// While the call runs, its output counts as the Conn's backlog, and the Conn does not count as idle.
	c.sess.call.Store(sess.out)
	defer c.sess.call.Store(nil)

	sess.denialLogged.Store(c.sess.denialLogged.Load()) // one warning per connection, not per call
	sess.run()
	c.sess.denialLogged.Store(sess.denialLogged.Load())
	return conn.err
}

// callConn is the connection of a call's session. Write blocks until the reply is on the gateway's socket,
// so the outbox tracks undelivered grants as it does for any session. The session has nothing more to read
// after its request, so Read writes the outbox, and a call needs no goroutine but its caller's.
type callConn struct {
	from    callAddr
	frames  []byte // not yet read
	out     *outbox
	ctx     context.Context
	deliver func(*wire.Reply) error
	err     error // the result of Call

	closed       atomic.Bool
	readDeadline atomic.Pointer[time.Time]

	busyReason string // set by the sequencer before it answers Busy
}

func (c *callConn) Read(p []byte) (int, error) {
	for len(c.frames) == 0 {
		if err := c.await(); err != nil {
			return 0, err
		}
		c.out.write()
	}

	n := copy(p, c.frames)
	c.frames = c.frames[n:]
	return n, nil
}

// await returns when there may be output, or when the connection's state has changed.
func (c *callConn) await() error {
	if c.closed.Load() {
		return net.ErrClosed
	}

	var expired <-chan time.Time
	if deadline := c.readDeadline.Load(); deadline != nil {
		expired = time.After(time.Until(*deadline))
	}
	select {
	case <-c.out.wake:
		return nil
	case <-expired:
		return os.ErrDeadlineExceeded
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

// Write receives whole frames: the welcome, the reply, or both.
func (c *callConn) Write(p []byte) (int, error) {
	if c.closed.Load() {
		return 0, net.ErrClosed
	}

	var reply wire.Reply
	for r := wire.NewReplyReader2(bytes.NewReader(p)); r.Read(&reply) == nil; {
		if reply.Op == wire.OpWelcome {
			continue
		}
		if err := c.ctx.Err(); err != nil {
			return 0, err // nothing counts as written, so a grant is released
		}

		if reply.Op == wire.OpBusy {
			reply.Text = []byte(c.busyReason)
		}
		c.err = c.deliver(&reply)
		_ = c.Close() // the reply ends the session
		if c.err != nil {
			return 0, c.err
		}
	}
	return len(p), nil
}

func (c *callConn) Close() error {
	c.closed.Store(true)
	c.out.signal()
	return nil
}

func (c *callConn) SetReadDeadline(t time.Time) error {
	if t.IsZero() {
		c.readDeadline.Store(nil)
		return nil
	}

	deadline := t // a copy, so that t does not escape to the heap when it is zero
	c.readDeadline.Store(&deadline)
	c.out.signal()
	return nil
}

func (c *callConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *callConn) SetWriteDeadline(time.Time) error { return nil } // deliver has its own
func (c *callConn) LocalAddr() net.Addr              { return callAddr("") }
func (c *callConn) RemoteAddr() net.Addr             { return c.from }

// callAddr is the address of a gateway's caller.
type callAddr string

func (callAddr) Network() string  { return "gateway" }
func (a callAddr) String() string { return string(a) }
