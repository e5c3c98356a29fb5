package httpapi

import (
	"context"
	"net"
	"time"
)

// A TCP load balancer chooses a node once per connection, so a pooled connection would stay on a former leader
// and every renewal on it would fail. A node that does not lead therefore closes a connection with its response.
// It closes the idle ones too, because each would cost its client another failed request.

// idleCheckInterval is shorter than the time that a balancer's health checks need to find the new leader.
const idleCheckInterval = 100 * time.Millisecond

// closeIdleUnlessLeading runs until ctx is done. A request that crosses the close looks like any other
// connection failure to its sender.
func (s *Server) closeIdleUnlessLeading(ctx context.Context) {
	tick := time.NewTicker(idleCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if s.cfg.Node.Leading() {
			continue
		}
		for c, conn := range s.conns.Range {
			if conn.(*connection).idle.CompareAndSwap(true, false) {
				go c.(net.Conn).Close() // with TLS, Close writes and can block
			}
		}
	}
}
