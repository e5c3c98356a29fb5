//go:build !unix

package client

import "net"

// hasUnreadData reports false, because the socket cannot be examined beside a pending Read here.
func hasUnreadData(net.Conn) bool { return false }
