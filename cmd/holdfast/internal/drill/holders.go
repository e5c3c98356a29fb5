package drill

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

const holderCount = 8

// holders stand for running jobs. Each has its own client and renews one lock with the default lease. They last for
// the whole drill, because a scenario can be shorter than a lease.
type holders struct {
	observer *observer
	prefix   string
	clients  []*client.Client
	locks    []*client.Lock
}

// refill starts holders until there are holderCount.
func (h *holders) refill(ctx context.Context) error {
	for len(h.locks) < holderCount {
		// Clients are never removed, so a replacement gets a new key. That of the lost holder may still be taken.
		name := fmt.Sprint("holder", len(h.clients))
		cl, err := h.observer.open(ctx, "holdfast drill "+name, client.WithReleaseOnClose())
		if err != nil {
			return err
		}
		h.clients = append(h.clients, cl)

		lock, err := cl.Acquire(ctx, h.prefix+name, client.WithRetry())
		if err != nil {
			return err
		}
		h.locks = append(h.locks, lock)
	}
	return nil
}

// count drops the holders that have lost their locks. It renews the others first, so that a loss is charged to the
// scenario that caused it. If the cluster is down, that waits until the leases or ctx end.
func (h *holders) count(ctx context.Context) holderTally {
	all := h.locks
	h.locks = nil
	for _, lock := range all {
		_ = lock.Keep(ctx)
		if lock.Err() == nil {
			h.locks = append(h.locks, lock)
		}
	}
	return holderTally{Total: len(all), Lost: len(all) - len(h.locks)}
}

func (h *holders) anyLost() bool {
	return slices.ContainsFunc(h.locks, func(lock *client.Lock) bool { return lock.Err() != nil })
}

func (h *holders) close() {
	for _, cl := range h.clients {
		cl.Close()
	}
	h.clients = nil
}

// holderTally says how the holders fared.
type holderTally struct {
	Total int `json:"total"`
	Lost  int `json:"lost"`
}

func (t holderTally) String() string {
	return fmt.Sprintf("%d of %d long-running holders lost their locks", t.Lost, t.Total)
}

// addHolders records the tally. A loss is a violation unless the scenario takes the quorum away.
func (r *Result) addHolders(t holderTally, outage bool) {
	r.holders = t
	if t.Lost > 0 && !outage {
		r.Violations = append(r.Violations, verify.Violation{Check: checkHolders, Text: t.String()})
	}
}

// holders counts each holder once, including those that replaced a lost one.
func (r *Report) holders() (all holderTally) {
	for _, s := range r.Scenarios {
		// A scenario's own total lacks only the holders that were lost before it.
		all.Total = s.holders.Total + all.Lost
		all.Lost += s.holders.Lost
	}
	return all
}
