package nonblock

import (
	"crypto/tls"
	"net"
	"time"
)

// writeChunk is the most plaintext that is encrypted at once: one record of the largest size.
const writeChunk = 16 << 10

// TLS is a TLS connection that is a [Socket]. One goroutine at a time may read it, and one may write it.
type TLS struct {
	*tls.Conn
	transport transport

	// Owned by the reading goroutine.
	drained bool  // crypto/tls has no plaintext and no complete record
	readErr error // followed the data of the last read, and is the result of the next one
}

// NewTLS puts TLS on conn, with a function such as tls.Server. The caller runs the handshake and then calls Start.
// If conn is not a Socket, TryRead and TryWrite never find it ready.
func NewTLS(conn net.Conn, wrap func(net.Conn) *tls.Conn) *TLS {
	c := &TLS{transport: transport{Conn: conn}}
	c.Conn = wrap(&c.transport)
	return c
}

// Start ends the blocking I/O of the handshake. From then on, a Socket is closed if it does not take queued output
// within writeTimeout, which replaces its write deadlines.
func (c *TLS) Start(writeTimeout time.Duration) {
	c.transport.next = readNothing
	if socket, ok := c.transport.Conn.(Socket); ok {
		c.transport.queue = newSendQueue(socket, writeTimeout)
	}
}

// Read waits for input. It returns 0 and nil if that input completes no record with data, so that the caller can
// check Partial and set a deadline for the rest.
func (c *TLS) Read(p []byte) (int, error) {
	n, err := c.read(p, readOnce)
	if err == ErrWouldBlock {
		return 0, nil
	}
	return n, err
}

// TryRead implements Socket. The caller must check Buffered before it waits for the socket again.
func (c *TLS) TryRead(p []byte) (int, error) { return c.read(p, tryOnce) }

// read decrypts records until p is full or no complete one is left.
func (c *TLS) read(p []byte, mode readMode) (int, error) {
	if c.drained {
		c.transport.next = mode
	}
	n := 0
	err := c.readErr
	c.readErr = nil
	for err == nil && n < len(p) {
		var m int
		m, err = c.Conn.Read(p[n:])
		n += m
	}
	c.transport.next = readNothing
	// crypto/tls does not tell what it has buffered, but it asks for more input only when it has run out.
	c.drained = err == ErrWouldBlock
	if n == 0 {
		return 0, err
	}
	if !c.drained {
		c.readErr = err
	}
	return n, nil
}

// Buffered reports whether anything may have left the socket that no read has returned: data, a part of a record, or
// the end of the input.
func (c *TLS) Buffered() bool { return !c.drained || c.Partial() }

// Partial reports whether the input so far ends within a record.
func (c *TLS) Partial() bool { return c.transport.records.partial() }

// TryWrite implements Socket.
func (c *TLS) TryWrite(p []byte) (int, error) {
	if queue := c.transport.queue; queue == nil || !queue.empty() {
		return 0, ErrWouldBlock
	}
	return c.Conn.Write(p[:min(len(p), writeChunk)])
}

// Write returns once the socket has taken p.
func (c *TLS) Write(p []byte) (int, error) {
	n := 0
	for {
		if err := c.transport.flush(); err != nil || n == len(p) {
			return n, err
		}
		m, err := c.Conn.Write(p[n:min(n+writeChunk, len(p))])
		n += m
		if err != nil {
			return n, err
		}
	}
}

// CloseWrite sends close_notify, and returns once the socket has taken all output.
func (c *TLS) CloseWrite() error {
	if err := c.Conn.CloseWrite(); err != nil {
		return err
	}
	return c.transport.flush()
}
