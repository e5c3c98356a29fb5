package client

import (
	"log/slog"
	"time"

	"github.com/holdfast-lock/holdfast/client/internal/discovery"
)

// growPause follows a failure to open an additional session.
const growPause = time.Second

// A grower opens additional sessions with the leader, one at a time, when the existing ones are busy.
// Guarded by Client.mu.
type grower struct {
	c        *Client
	dialer   *nodeDialer
	verifier *verifier

	growAt time.Duration // earliest time to open an additional session; Never while one is being opened
}

// grow opens an additional session to the leader. Requires c.mu.
func (g *grower) grow(t target) {
	c := g.c
	if c.closed || c.now() < g.growAt {
		return
	}

	g.growAt = discovery.Never // one handshake at a time
	c.wg.Go(func() {
		nc, err := g.dialer.handshake(c.ctx, t)
		c.lock()
		defer c.unlock()

		now := c.now()
		g.growAt = now + growPause
		switch {
		case nc == nil:
			c.logLocked(slog.LevelDebug, "failed to open an additional session", "addr", t.Name, "reason", err)
		case c.closed || nc.moved != nil || !c.sessions.usableAt(t) || nc.peer.id != g.verifier.cluster.id:
			// The client has closed, or t has stopped leading to its leader.
			c.afterUnlock(func() { _ = nc.conn.Close() })
		default:
			g.growAt = now // only a failure causes a pause
			c.startSession(nc, now).promote(now)
		}
	})
}
