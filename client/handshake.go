package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

// leaderConn is a connection whose server has confirmed that it is the leader.
type leaderConn struct {
	addr      string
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

// handshake connects to address and checks whether the server is the leader. Host names are resolved on
// every call. An unresponsive server costs at most the dial timeout and cannot make an acquire
// indeterminate, because none is sent before the pong.
func (c *Client) handshake(ctx context.Context, address string) (*leaderConn, *movedError, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.dialTimeout)
	defer cancel()
	raw, err := c.connect(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	raw = c.withAsyncClose(raw)
	dialer, reached, conn := c.cfg.dialer, "", raw
	if c.cfg.dial == nil { // a custom dialer resolves names itself, and its connections may have no address
		reached = raw.RemoteAddr().String()
	}
	// Close the connection when ctx is done. That interrupts any I/O, even on a connection from a custom
	// dialer.
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	if c.cfg.tls != nil {
		conf, err := c.cfg.tls()
		if err == nil && conf == nil {
			err = errors.New("the WithTLSFrom function returned a nil configuration")
		}
		if err != nil {
			_ = raw.Close()
			return nil, nil, err
		}
		if conf = conf.Clone(); conf.ServerName == "" {
			conf.ServerName, _, _ = net.SplitHostPort(address)
		}
		t := tls.Client(conn, conf)
		if err := t.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			dialer.Invalidate(address)
			return nil, nil, err
		}
		conn = t
	}
	g := &leaderConn{addr: address, conn: conn, raw: raw, replies: wire.NewReplyReader(conn)}
	moved, err := c.probeLeader(g)
	if err != nil {
		dialer.Invalidate(address)
	} else if reached != "" {
		dialer.Remember(address, reached)
	}
	if err == nil && moved == nil && !stop() {
		err = ctx.Err() // ctx closed the connection just after the pong
	}
	if err != nil || moved != nil {
		reset(raw)
		if ctx.Err() != nil && err != nil {
			err = fmt.Errorf("no reply: %w", ctx.Err())
		}
		return nil, moved, err
	}
	return g, nil, nil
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
	return c.cfg.dialer.Dial(ctx, address)
}

// refreshDNSCache periodically resolves all known node names. The client normally talks only to the leader.
// If the leader's machine fails and takes a DNS server with it, there is no time to wait for lookups of the
// other nodes.
func (c *Client) refreshDNSCache() {
	defer c.wg.Done()
	for {
		c.lock()
		names := slices.Collect(maps.Keys(c.addrs))
		c.unlock()
		for _, name := range names {
			ctx, cancel := context.WithTimeout(c.ctx, dnsTimeout)
			c.cfg.dialer.Refresh(ctx, name)
			cancel()
		}
		select {
		case <-time.After(dnsRefreshInterval/2 + rand.N(dnsRefreshInterval/2)):
		case <-c.stop:
			return
		}
	}
}

const (
	dnsRefreshInterval = 2 * time.Minute
	dnsTimeout         = 10 * time.Second
	// dnsFallbackDelay is how long to wait for DNS before trying cached addresses. It is generous because
	// without TLS the client cannot tell whether a cached address now belongs to another host.
	dnsFallbackDelay = 300 * time.Millisecond
)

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
	if _, err := g.conn.Write(buf); err != nil {
		return nil, err
	}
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
