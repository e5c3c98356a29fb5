package handshake

import (
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// errShed counts as a hangup, because the gate does its own logging.
var errShed = fmt.Errorf("too many TLS handshakes: %w", syscall.ECONNABORTED)

// Caller says what the callers of a port do after a failed handshake.
type Caller int

const (
	// Waits is for callers such as curl, which do not retry.
	Waits Caller = iota
	// Retries is for holdfast's own clients. They are reset just before their default time limit, because older ones
	// keep trying after a reset, but take repeated timeouts for a frozen cluster.
	Retries
)

const resetAfter = 3 * longWait

// conn is the connection under a TLS server whose handshake passes a gate.
type conn struct {
	net.Conn
	gate      *Gate
	caller    Caller
	gated     atomic.Bool // from the ClientHello until the client is verified
	closed    atomic.Bool
	enteredAt atomic.Pointer[time.Time] // nil unless it has a slot
}

// Admit returns what to pass to tls.Server, so that the handshake on raw passes the gate. A nil gate changes nothing.
func (g *Gate) Admit(raw net.Conn, config *tls.Config, caller Caller) (net.Conn, *tls.Config) {
	if g == nil {
		return raw, config
	}
	c := &conn{Conn: raw, gate: g, caller: caller}
	config = config.Clone()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return nil, c.begin() }
	config.VerifyConnection = func(tls.ConnectionState) error {
		c.gated.Store(false)
		c.leave()
		return nil
	}
	return c, config
}

// begin takes the first slot, or resets the connection. Clients would take a TLS alert for a mistake in their configuration.
func (c *conn) begin() error {
	if c.enter(false) && !HasLeft(c.Conn) {
		c.gated.Store(true)
		return nil
	}
	if tcp, ok := c.Conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0)
	}
	_ = c.Close()
	return errShed
}

// abandoned reports whether either side has given the connection up.
func (c *conn) abandoned() bool {
	_, err := c.Conn.Write(nil) // sends nothing, but fails after a close, a reset or the deadline
	return err != nil || HasLeft(c.Conn)
}

func (c *conn) enter(begun bool) bool {
	since := time.Now()
	entered := c.gate.enter(begun, func() bool {
		overdue := c.caller == Retries && time.Since(since) >= resetAfter
		return overdue || c.abandoned()
	})
	if entered {
		c.enteredAt.Store(new(time.Now()))
	}
	if c.closed.Load() { // while it waited, so no further call may follow
		c.leave()
	}
	return entered
}

func (c *conn) leave() {
	if at := c.enteredAt.Swap(nil); at != nil {
		c.gate.leave(time.Since(*at))
	}
}

func (c *conn) Read(p []byte) (int, error) {
	c.leave()
	n, err := c.Conn.Read(p)
	if err == nil && c.gated.Load() {
		c.enter(true)
	}
	return n, err
}

func (c *conn) Write(p []byte) (int, error) {
	c.leave()
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.closed.Store(true)
	c.leave()
	return c.Conn.Close()
}
