package client

import (
	"time"

	"github.com/holdfast-lock/holdfast/internal/seam"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

func init() {
	seam.ClientClock = func(now func() time.Duration) any { return withClock(now) }
	seam.ClientNetwork = func(dialer any) any {
		return Option(func(c *config) {
			c.dial = nil
			c.dialer = dialer.(*tcp.Dialer)
		})
	}
	seam.HeldLock = func(client any, token uint64) any {
		c := client.(*Client)
		c.lock()
		defer c.unlock()
		return c.locks[token]
	}
}
