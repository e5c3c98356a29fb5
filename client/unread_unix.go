//go:build unix

package client

import (
	"net"
	"syscall"
)

// hasUnreadData reports whether bytes are waiting in the socket of a TCP connection. It does not block, even while
// another goroutine is in Read.
func hasUnreadData(conn net.Conn) bool {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return false
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return false
	}

	waiting := 0
	_ = socket.Control(func(fd uintptr) { // fails only if the connection is closed
		var first [1]byte
		waiting, _, _ = syscall.Recvfrom(int(fd), first[:], syscall.MSG_PEEK) // Go's sockets are non-blocking
	})
	return waiting > 0
}
