package nonblock

import "net"

// Socket is a connection that can also be read and written without blocking. The buffers must not be empty.
type Socket interface {
	net.Conn
	// TryRead is like Read, but returns ErrWouldBlock if there is no input. It never returns both data and an error.
	TryRead(p []byte) (int, error)
	// TryWrite writes as much of p as it can at once. It returns ErrWouldBlock if that is nothing.
	TryWrite(p []byte) (int, error)
}

// ErrWouldBlock means that the socket is not ready. It is a temporary net.Error, because crypto/tls fails for good
// after a read error of any other kind.
var ErrWouldBlock error = wouldBlock{}

type wouldBlock struct{}

func (wouldBlock) Error() string   { return "the socket is not ready" }
func (wouldBlock) Timeout() bool   { return false }
func (wouldBlock) Temporary() bool { return true }
