//go:build !linux

package handshake

import "net"

// HasLeft reports false, because POLLRDHUP is specific to Linux. maxWait still bounds the age of a handshake.
func HasLeft(net.Conn) bool { return false }
