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

// Held are locks that are held while something is measured.
type Held struct {
	cl    *client.Client
	opts  []client.AcquireOption
	name  string
	first time.Time
	tried int
	locks []*client.Lock
}

// Hold takes n locks; one whose fate a change of leader leaves unknown is replaced by another. Locks
// that are not renewed cost their client nothing, which is what measures on the same machine, but are held
// for 255 seconds only. With an error it returns those that it got, to be released.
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

// take tries to take n more.
func (h *Held) take(ctx context.Context, n int) error {
	under := make(chan *client.Ticket, 4096) // way
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		defer close(under)
		for ; n > 0 && ctx.Err() == nil; n-- {
			h.tried++
			under <- h.cl.Submit(fmt.Sprintf("%s/%d", h.name, h.tried), h.opts...)
		}
	}()
	for t := range under {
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

// Check fails if the first locks may have run out.
func (h *Held) Check() error {
	if len(h.locks) > 0 && h.locks[0].Err() != nil {
		return fmt.Errorf("of %d held locks the first ran out %v after they were begun: fewer, or a shorter run", len(h.locks), time.Since(h.first).Round(time.Second))
	}
	return nil
}

// Release gives all of them back. What cannot be runs out by itself.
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
