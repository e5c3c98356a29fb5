//go:build !linux

package handshake

import "net"

// HasLeft reports false, because POLLRDHUP is specific to Linux.
func HasLeft(net.Conn) bool { return false }
