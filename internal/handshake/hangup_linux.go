package handshake

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// HasLeft reports whether the peer is known to have closed the connection.
func HasLeft(c net.Conn) (left bool) {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) {
				n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
				left = n > 0
			})
		}
	}
	return left
}
