package client

import (
	"net"
	"sync"
	"time"
)

// asyncCloseConn wraps a connection from a custom dialer and closes it on a separate goroutine. Its Close
// may block on the peer, as with a tunnel or a TLS close_notify, and the scheduler goroutine that closes
// connections also has to renew and expire locks.
type asyncCloseConn struct {
	net.Conn
	once    sync.Once
	closers *sync.WaitGroup
}

// Close interrupts reads and writes immediately, however long the underlying Close takes.
func (f *asyncCloseConn) Close() error {
	f.once.Do(func() {
		f.closers.Go(func() {
			_ = f.SetDeadline(time.Unix(1, 0)) // in the past; the zero time would mean no deadline
			_ = f.Conn.Close()
		})
	})
	return nil
}

// withAsyncClose returns a connection whose Close never blocks. A plain TCP connection is returned as is:
// closing it does not block, and must be complete before a call learns that its session was aborted.
func withAsyncClose(conn net.Conn, closers *sync.WaitGroup) net.Conn {
	if _, ok := conn.(*net.TCPConn); ok {
		return conn
	}
	return &asyncCloseConn{Conn: conn, closers: closers}
}
