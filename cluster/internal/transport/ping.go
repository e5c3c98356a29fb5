package transport

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Pings continue the connection of a probe that asks for them.

// On a lossy link another connection is faster than TCP, which repeats a lost SYN after a second and doubles its
// retransmission timeout. The timeouts are therefore short, and adapt to a slow link.
const (
	minDialTimeout     = 50 * time.Millisecond  // grows by half after each failed attempt
	retransmissionTime = 250 * time.Millisecond // a ping may take this much longer than a dial
)

// Pinger exchanges small messages with one peer, over a connection that it keeps. It is for one goroutine.
type Pinger struct {
	s             *Stream
	ctx           context.Context
	to            serverid.Name
	hostport      string
	dialTimeout   time.Duration // adapts to the link; see connect
	steadyTimeout time.Duration // replaces dialTimeout in a steady Pinger; 0 otherwise

	conn          net.Conn // nil until the first ping, and after an error
	in            *controlReader
	stopAfterFunc func() bool // cancels the closing of conn at the end of ctx
}

// timeout returns the time that the next dial may take.
func (p *Pinger) timeout() time.Duration { return cmp.Or(p.steadyTimeout, p.dialTimeout) }

// NewPinger returns a Pinger whose connection is closed when ctx ends.
func (s *Stream) NewPinger(ctx context.Context, to serverid.Name, hostport string) *Pinger {
	return &Pinger{s: s, ctx: ctx, to: to, hostport: hostport, dialTimeout: minDialTimeout}
}

// NewSteadyPinger returns a Pinger for the life of a node. Its dial timeout is fixed.
func (s *Stream) NewSteadyPinger(ctx context.Context, to serverid.Name, hostport string, timeout time.Duration) *Pinger {
	return &Pinger{s: s, ctx: ctx, to: to, hostport: hostport, steadyTimeout: timeout}
}

// Ping sends req as JSON to the peer's Config.Ping, and decodes the response into resp.
func (p *Pinger) Ping(req, resp any) (err error) {
	if p.conn == nil {
		err = p.connect()
	}
	if err == nil {
		_ = p.conn.SetDeadline(time.Now().Add(p.timeout() + retransmissionTime))
		err = writeControl(p.conn, req)
	}
	if err == nil {
		err = p.in.read(resp)
	}

	// Drop the connection after any error: a late response would be taken for that of the next ping.
	if err != nil && p.conn != nil {
		p.stopAfterFunc()
		_ = p.conn.Close()
		p.conn = nil
	}
	return err
}

// connect opens a connection with a probe that asks for pings. If it fails after setting p.conn, Ping closes that.
func (p *Pinger) connect() error {
	ctx, cancel := context.WithTimeout(p.ctx, p.timeout())
	defer cancel()

	// Raise the timeout in advance, so that every failure below leaves the next attempt more time.
	began := time.Now()
	oldTimeout := p.dialTimeout
	p.dialTimeout = min(oldTimeout*3/2, handshakeTimeout)

	c, _, err := p.s.resolveAndConnect(ctx, purposeProbe, p.to, p.hostport, true)
	if err != nil {
		return err
	}
	p.conn = c
	p.in = newControlReader(c)
	p.stopAfterFunc = context.AfterFunc(p.ctx, func() { _ = c.Close() })

	if err := p.in.read(new(ProbeResponse)); err != nil {
		return err
	}

	// After a success the timeout shrinks instead, but not below twice what this attempt took.
	p.dialTimeout = max(minDialTimeout, oldTimeout*2/3, 2*time.Since(began))
	return nil
}

// servePings answers pings until the connection fails or is idle for handshakeTimeout.
func (s *Stream) servePings(c net.Conn, in *controlReader) {
	for {
		_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
		var req json.RawMessage
		if in.read(&req) != nil || writeControl(c, s.cfg.Ping(req)) != nil {
			return
		}
	}
}

// controlReader reads a sequence of control messages, each of at most maxControl bytes.
type controlReader struct {
	limited io.LimitedReader
	decoder *json.Decoder
}

func newControlReader(r io.Reader) *controlReader {
	c := &controlReader{limited: io.LimitedReader{R: r}}
	c.decoder = json.NewDecoder(&c.limited)
	return c
}

func (c *controlReader) read(v any) error {
	c.limited.N = maxControl // the limit is per message, not per connection
	return c.decoder.Decode(v)
}
