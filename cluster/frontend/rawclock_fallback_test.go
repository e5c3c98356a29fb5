package frontend

import (
	"os"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
)

func infallible(clock func() time.Duration) func() (time.Duration, error) {
	return func() (time.Duration, error) { return clock(), nil }
}

// A lease expires on time whenever the raw clock starts to fail, and even if it recovers.
func TestLeaseExpiresWhenRawClockFails(t *testing.T) {
	for name, denied := range map[string]struct{ from, to time.Duration }{
		"from the start":   {0, time.Hour},
		"during the lease": {5 * time.Second, time.Hour},
		"temporarily":      {0, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			var begin time.Time
			raw := func() (time.Duration, error) {
				now := time.Since(begin)
				if denied.from <= now && now < denied.to {
					return 0, os.ErrPermission
				}
				return 1000*time.Hour + now, nil
			}
			inBubble(t, func(c *Config) { begin, c.rawClock = time.Now(), raw }, func(b *harness) {
				p := b.dial()
				p.send(acquire(1, "k", 0, 20), acquire(2, "k", 200, 10))
				p.next(wire.OpAcquired, 1)
				time.Sleep(19 * time.Second)
				waited := time.Duration(p.next(wire.OpAcquired, 2).WaitedMS) * time.Millisecond
				took := time.Since(begin)
				if took < 20*time.Second || took > 20*time.Second+100*time.Millisecond || waited > took || waited < took-time.Second {
					t.Errorf("a lease of 20 s ended after %v, and the waiter was told %v", took, waited)
				}
			})
		})
	}
}
