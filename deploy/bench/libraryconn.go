package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/internal/bench"
)

// libraryConn is one client of a system's library, with a goroutine per caller.
type libraryConn struct {
	locker func() bench.Locker
	done   func()
	hold   time.Duration // from each grant to its release
}

func (l *libraryConn) close() { l.done() }

func (l *libraryConn) drive(ctx context.Context, m *meter, callers []caller) {
	var wg sync.WaitGroup
	for i := range callers {
		wg.Go(func() {
			ctx, cancel := context.WithCancel(ctx) // callers would contend for a shared context
			defer cancel()
			c, locker, key := &callers[i], l.locker(), string(callers[i].key)
			for !m.stopped.Load() {
				start := time.Now()
				unlock, err := locker.Lock(ctx, key)
				if err == nil {
					m.granted(c, time.Since(start))
					overlap := c.holdFor(l.hold)
					err = errors.Join(overlap, unlock(ctx))
				}
				if err != nil {
					m.fail(err)
					_ = pause(ctx, 10*time.Millisecond)
					continue
				}
				c.pairs.Add(1)
			}
		})
	}
	wg.Wait()
}

var errOverlap = errors.New("two callers held one key at the same time")

// holdFor waits while the caller holds its key, and returns errOverlap if another caller holds it too. Callers that do
// not exclude each other, such as those of one etcd session, would otherwise seem fast.
func (c *caller) holdFor(hold time.Duration) error {
	if hold == 0 {
		return nil
	}

	holders := c.holders.Add(1)
	defer c.holders.Add(-1)
	if holders > 1 {
		return errOverlap
	}
	time.Sleep(hold)
	return nil
}
