package transport

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
)

// Pings continue a probe's connection: the probe asks for them, and its response says whether they are served.
// An older release ignores the request and closes the connection, without a warning in its log.

// ErrNoPings means that the peer runs a release that answers no pings.
var ErrNoPings = errors.New("the peer runs an older release")

// On a lossy link another connection is faster than TCP, which repeats a lost SYN after a second and doubles its
// retransmission timeout. The timeouts are therefore short, and adapt to a slow link.
const (
	minDialTimeout = 50 * time.Millisecond  // grows by half after each failed attempt
	retransmission = 250 * time.Millisecond // a ping may take this much longer than a dial
)

// Pinger exchanges small messages with one peer, over a connection that it keeps. It is for one goroutine.
type Pinger struct {
	s           *Stream
	ctx         context.Context
	to          serverid.Name
	hostport    string
	dialTimeout time.Duration
	steady      time.Duration // see NewSteadyPinger; 0 otherwise

	conn  net.Conn // nil until the first ping, and after an error
	in    *controlReader
	stop  func() bool
	older bool
}

// NewPinger returns a Pinger whose connection is closed when ctx ends.
func (s *Stream) NewPinger(ctx context.Context, to serverid.Name, hostport string) *Pinger {
	return &Pinger{s: s, ctx: ctx, to: to, hostport: hostport, dialTimeout: minDialTimeout}
}

// NewSteadyPinger returns a Pinger for the life of a node. Its dial timeout is fixed, and it keeps asking a peer of an
// older release, which may be upgraded.
func (s *Stream) NewSteadyPinger(ctx context.Context, to serverid.Name, hostport string, timeout time.Duration) *Pinger {
	return &Pinger{s: s, ctx: ctx, to: to, hostport: hostport, steady: timeout}
}

// Ping sends req as JSON to the peer's Config.Ping, and decodes the response into resp.
func (p *Pinger) Ping(req, resp any) (err error) {
	if p.older && p.steady == 0 {
		return ErrNoPings
	}
	if p.conn == nil {
		err = p.connect()
	}
	if err == nil {
		_ = p.conn.SetDeadline(time.Now().Add(cmp.Or(p.steady, p.dialTimeout) + retransmission))
		err = writeControl(p.conn, req)
	}
	if err == nil {
		err = p.in.read(resp)
	}
	if err != nil && p.conn != nil {
		p.stop()
		_ = p.conn.Close()
		p.conn = nil
	}
	return err
}

func (p *Pinger) connect() error {
	ctx, cancel := context.WithTimeout(p.ctx, cmp.Or(p.steady, p.dialTimeout))
	defer cancel()
	began := time.Now()
	limit := p.dialTimeout
	p.dialTimeout = min(limit*3/2, handshakeTimeout)
	c, _, err := p.s.open(ctx, purposeProbe, p.to, p.hostport, true)
	if err != nil {
		return err
	}
	p.conn = c
	p.in = newControlReader(c)
	p.stop = context.AfterFunc(p.ctx, func() { _ = c.Close() })
	var resp ProbeResponse
	if err := p.in.read(&resp); err != nil {
		return err
	}
	p.older = !resp.Pings
	if p.older {
		return ErrNoPings
	}
	p.dialTimeout = max(minDialTimeout, limit*2/3, 2*time.Since(began))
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
	c.limited.N = maxControl
	return c.decoder.Decode(v)
}
