package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// Held is a set of locks that stay held in the background during a benchmark.
type Held struct {
	cl    *client.Client
	opts  []client.AcquireOption
	name  string
	first time.Time
	tried int
	locks []*client.Lock
}

// Hold acquires n locks. An acquire whose outcome is unknown after a leader change is replaced by
// another. Locks that are not renewed cost the client no CPU, which matters when it shares a machine
// with the cluster, but they expire after 255 seconds. On an error Hold also returns the locks acquired
// so far, which the caller must release.
func Hold(ctx context.Context, cl *client.Client, n int, renewed bool) (*Held, error) {
	h := &Held{cl: cl, name: "held/" + rand.Text()[:8], first: time.Now(), opts: []client.AcquireOption{client.WithWait(client.MaxWait)}}
	if !renewed {
		h.opts = append(h.opts, client.WithoutRenewal(), client.WithLease(client.MaxWait))
	}
	for len(h.locks) < n {
		if err := h.take(ctx, n-len(h.locks)); err != nil {
			return h, fmt.Errorf("hold %d locks: after %d: %w", n, len(h.locks), err)
		}
	}
	return h, nil
}

// take tries to acquire n more locks.
func (h *Held) take(ctx context.Context, n int) error {
	inFlight := make(chan *client.Ticket, 4096)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		defer close(inFlight)
		for ; n > 0 && ctx.Err() == nil; n-- {
			h.tried++
			inFlight <- h.cl.Submit(fmt.Sprintf("%s/%d", h.name, h.tried), h.opts...)
		}
	}()
	for t := range inFlight {
		lock, err := t.Result()
		switch {
		case err == nil:
			h.locks = append(h.locks, lock)
		case !errors.Is(err, client.ErrIndeterminate):
			cancel(err)
		}
	}
	return context.Cause(ctx)
}

// Check fails if the oldest lock may have expired.
func (h *Held) Check() error {
	if len(h.locks) > 0 && h.locks[0].Err() != nil {
		return fmt.Errorf("the first of %d held locks expired (%v after the start): hold fewer locks or shorten the run", len(h.locks), time.Since(h.first).Round(time.Second))
	}
	return nil
}

// Release releases all locks. A lock that cannot be released is left to expire.
func (h *Held) Release(ctx context.Context) {
	next := make(chan *client.Lock)
	var wg sync.WaitGroup
	for range min(len(h.locks), 512) {
		wg.Go(func() {
			for lock := range next {
				_ = lock.Release(ctx)
			}
		})
	}
	for _, lock := range h.locks {
		next <- lock
	}
	close(next)
	wg.Wait()
	h.locks = nil
}
