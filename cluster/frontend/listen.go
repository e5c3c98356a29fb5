package frontend

import (
	"context"
	"net"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Listen returns a TCP listener for Serve with a dead-peer timeout (keepalive and TCP_USER_TIMEOUT). A
// connection to an unresponsive host fails after about ten seconds, or twenty if the server wrote to it
// in the meantime. Without this, a client that lost power would still be granted every lock it had
// queued for.
func Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: tcp.KeepAlive, Control: tcp.SetUserTimeout}
	lc.SetMultipathTCP(false) // MPTCP does not support TCP_USER_TIMEOUT
	return lc.Listen(context.Background(), "tcp", addr)
}
