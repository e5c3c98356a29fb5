package tcp

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// SetUserTimeout sets TCP_USER_TIMEOUT, so that the kernel closes a connection whose sent data stays
// unacknowledged for [DeadPeerTimeout]. The kernel sends no keepalive probes while such data is in flight,
// and by default retransmits it for about 15 minutes. Use it as the Control function of a [net.Dialer] or
// [net.ListenConfig]; accepted connections inherit the option from the listener.
func SetUserTimeout(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// Best effort: without the option, a dead peer is only detected later.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(DeadPeerTimeout.Milliseconds()))
	})
}
