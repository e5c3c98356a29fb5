package secure

// This file handles connections to a TLS port that are not attempts to speak TLS.

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
)

// tlsHandshakeRecord is the first byte that a TLS client sends.
const tlsHandshakeRecord = 0x16

// hangups are the errors with which I/O fails after the peer has closed or reset the connection.
var hangups = []error{io.EOF, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EPIPE}

// IsHangup reports whether a handshake failed only because the peer closed or reset the connection. That
// deserves no warning: TCP health checks do it, and so do clients that try several nodes in parallel. A peer that
// rejects the certificate sends an alert instead.
func IsHangup(err error) bool {
	return slices.ContainsFunc(hangups, func(h error) bool { return errors.Is(err, h) })
}

// EndsInHangup is [IsHangup] for a log line that ends with the error, which is all that net/http provides.
func EndsInHangup(line string) bool {
	line = strings.TrimSpace(line)
	return slices.ContainsFunc(hangups, func(h error) bool { return strings.HasSuffix(line, ": "+h.Error()) })
}

// httpsConn is the raw connection under an HTTPS server. It answers a binary protocol other than TLS with an
// HTTP error, from which a lock client learns that it has the wrong port. net/http does so only for HTTP.
type httpsConn struct {
	net.Conn
	checked bool
}

func (c *httpsConn) Read(b []byte) (int, error) {
	const recordHeaderLen = 5

	n, err := c.Conn.Read(b)
	if n > 0 && !c.checked {
		c.checked = true
		header := b[:min(n, recordHeaderLen)]
		binary := bytes.ContainsFunc(header, func(r rune) bool { return r < ' ' || r > '~' })
		if binary && b[0] != tlsHandshakeRecord {
			_, _ = io.WriteString(c.Conn, "HTTP/1.0 400 Bad Request\r\n\r\nThis port requires HTTPS.\n")
		}
	}
	return n, err
}
