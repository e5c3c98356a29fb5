package frontend

import (
	"context"
	"net"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// Listen returns a TCP listener for Serve. A connection to a machine that does not answer any more ends after some
// ten seconds, or twenty if it was written to meanwhile: otherwise a client that has lost its power would be granted all it had queued for.
func Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: tcp.KeepAlive, Control: tcp.SetUserTimeout}
	lc.SetMultipathTCP(false) // which does not take the option
	return lc.Listen(context.Background(), "tcp", addr)
}
