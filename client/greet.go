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

// greeted is a connection whose server has said that it leads.
type greeted struct {
	addr      string
	conn, raw net.Conn
	replies   *wire.ReplyReader
}

// movedError: the server does not lead.
type movedError struct{ leader string }

func (e *movedError) Error() string {
	if e.leader == "" {
		return "does not lead and knows no leader"
	}
	return "does not lead and points to " + e.leader
}

// greet connects to an address and asks whether it leads. A name is resolved anew
// each time. A server that does not answer costs no more than the dial time, and no
// acquire: none is sent before the pong.
func (c *Client) greet(ctx context.Context, address string) (*greeted, *movedError, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.dialTime)
	defer cancel()
	raw, err := c.connect(ctx, address)
	if err != nil {
		return nil, nil, err
	}
	raw = c.own(raw)
	places, reached, conn := c.cfg.places, "", raw
	if c.cfg.dial == nil { // another's dialer finds hosts by itself, and its connections may have no address
		reached = raw.RemoteAddr().String()
	}
	// The dialer may be someone else's and the TLS handshake knows only ctx: closing
	// the connection ends whatever is going on.
	unhook := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer unhook()
	if c.cfg.tls != nil {
		conf, err := c.cfg.tls()
		if err == nil && conf == nil {
			err = errors.New("the function of WithTLSFrom gave no configuration")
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
			places.Invalidate(address)
			return nil, nil, err
		}
		conn = t
	}
	g := &greeted{addr: address, conn: conn, raw: raw, replies: wire.NewReplyReader(conn)}
	moved, err := c.askLeader(g)
	if err != nil {
		places.Invalidate(address)
	} else if reached != "" {
		places.Remember(address, reached)
	}
	if err == nil && moved == nil && !unhook() {
		err = ctx.Err() // closed in the very last moment
	}
	if err != nil || moved != nil {
		reset(raw)
		if ctx.Err() != nil && err != nil {
			err = fmt.Errorf("no answer: %w", ctx.Err())
		}
		return nil, moved, err
	}
	return g, nil, nil
}

// reset closes a connection, and throws away what is under way. Otherwise the system would keep its port for a minute:
// while there is no leader, thousands of clients behind one address ask many times a second, and would have none left.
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
	return c.cfg.places.Dial(ctx, address)
}

// lookUpNames keeps in mind what the names of nodes stand for. A client speaks to the leader alone. When that one's
// machine is lost, and a name server with it, there is no time to ask where the others are.
func (c *Client) lookUpNames() {
	defer c.wg.Done()
	for {
		c.lock()
		names := slices.Collect(maps.Keys(c.addrs))
		c.unlock()
		for _, name := range names {
			ctx, cancel := context.WithTimeout(c.ctx, lookUpTime)
			c.cfg.places.Refresh(ctx, name)
			cancel()
		}
		select {
		case <-time.After(lookUpEvery/2 + rand.N(lookUpEvery/2)):
		case <-c.stop:
			return
		}
	}
}

const (
	lookUpEvery = 2 * time.Minute
	lookUpTime  = 10 * time.Second
	// nameTime: without TLS a client cannot tell whose address it is now, so name servers may be slow.
	nameTime = 300 * time.Millisecond
)

// askLeader sends hello, secret and ping and reads their answers.
func (c *Client) askLeader(g *greeted) (*movedError, error) {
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
	_ = g.conn.SetDeadline(time.Now().Add(c.cfg.dialTime))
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
			return nil, fmt.Errorf("unexpected reply %q to the greeting", byte(reply.Op))
		}
	}
}
