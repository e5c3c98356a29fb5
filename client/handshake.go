package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// leaderConn is a connection whose server has confirmed that it is the leader.
type leaderConn struct {
	addr      target
	conn, raw net.Conn
	replies   *wire.ReplyReader
}

// movedError reports that the server is not the leader.
type movedError struct{ leader string }

func (e *movedError) Error() string {
	if e.leader == "" {
		return "not the leader, and no leader is known"
	}
	return "not the leader, redirects to " + e.leader
}

// handshake connects to t and checks whether the server is the leader. Host names are resolved on every
// call. An unresponsive server costs at most the dial timeout and cannot make an acquire indeterminate,
// because none is sent before the pong.
func (c *Client) handshake(ctx context.Context, t target) (*leaderConn, *movedError, error) {
	address, err := c.resolve(ctx, t)
	if err != nil {
		return nil, nil, dialError{err}
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.dialTimeout)
	defer cancel()
	raw, err := c.connect(ctx, address)
	if err != nil {
		return nil, nil, dialError{err}
	}
	raw = c.withAsyncClose(raw)
	// Close the connection when ctx is done. That interrupts any I/O, even on a connection from a custom
	// dialer.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	conn, in := raw, &headConn{Conn: raw}
	if c.cfg.tls != nil {
		if conn, err = c.startTLS(ctx, in, t.name); err != nil {
			_ = raw.Close()
			return nil, nil, explainHandshake(t.name, in.head, err)
		}
		in = &headConn{Conn: conn}
	}
	g := &leaderConn{addr: t, conn: conn, raw: raw, replies: wire.NewReplyReader(in)}
	moved, err := c.probeLeader(g)
	if err == nil && moved == nil && !stop() {
		err = ctx.Err() // ctx closed the connection just after the pong
	}
	if err == nil && moved == nil {
		return g, nil, nil
	}
	reset(raw)
	if err == nil {
		return nil, moved, nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("no reply: %w", ctx.Err())
	}
	return nil, nil, explainHandshake(t.name, in.head, err)
}

// startTLS runs the TLS handshake. By default the certificate must be valid for the host in name, whichever
// of its addresses was dialed.
func (c *Client) startTLS(ctx context.Context, raw net.Conn, name string) (net.Conn, error) {
	conf, err := c.cfg.tls()
	if err != nil {
		return nil, err
	}
	if conf == nil {
		return nil, errors.New("the WithTLSFrom function returned a nil configuration")
	}
	if conf = conf.Clone(); conf.ServerName == "" {
		conf.ServerName, _, _ = net.SplitHostPort(name)
	}
	conn := tls.Client(raw, conf)
	return conn, conn.HandshakeContext(ctx)
}

// reset closes a connection with a TCP RST, discarding unsent data. A normal close would leave the port in
// TIME_WAIT for a minute. While there is no leader, thousands of clients behind one IP address connect many
// times a second and would run out of ports.
func reset(raw net.Conn) {
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = raw.Close()
}

func (c *Client) connect(ctx context.Context, address string) (net.Conn, error) {
	if c.cfg.dial != nil {
		return c.cfg.dial(ctx, "tcp", address)
	}
	return c.cfg.dialer.Connect(ctx, "tcp", address)
}

// probeLeader sends the hello, the secret and a ping, and reads the replies. Only the leader sends a pong.
func (c *Client) probeLeader(g *leaderConn) (*movedError, error) {
	var buf []byte
	hello, secret, ping := newOwner(), newOwner(), newOwner()
	if c.cfg.label != "" {
		buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpHello, Version: wire.Version, Owner: hello, Text: []byte(c.cfg.label)})
	}
	buf, err := c.cfg.appendSecret(buf, secret)
	if err != nil {
		return nil, err
	}
	buf, _ = wire.AppendRequest(buf, &wire.Request{Op: wire.OpPing, Owner: ping})
	_ = g.conn.SetDeadline(time.Now().Add(c.cfg.dialTimeout))
	// If the write fails, so does the read, and only the read returns the alert with which a TLS 1.3 server
	// rejects the client's certificate.
	_, _ = g.conn.Write(buf)
	for {
		var reply wire.Reply
		if err := g.replies.Read(&reply); err != nil {
			return nil, err
		}
		switch {
		case reply.Op == wire.OpMoved:
			return &movedError{string(reply.Text)}, nil
		case reply.Op == wire.OpRefused:
			return nil, refusal(&reply)
		case reply.Op == wire.OpHelloOK && reply.Owner == hello:
		case reply.Op == wire.OpKnown && reply.Owner == secret:
		case reply.Op == wire.OpPong && reply.Owner == ping:
			return nil, g.conn.SetDeadline(time.Time{})
		default:
			return nil, fmt.Errorf("unexpected reply %q during the handshake", byte(reply.Op))
		}
	}
}
