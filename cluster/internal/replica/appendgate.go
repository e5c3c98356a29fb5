package replica

import (
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// AppendGate tracks the log appends in flight, and rejects new ones during a leadership transfer.
type AppendGate struct {
	mu      sync.Mutex
	paused  bool
	pending map[*pendingAppend]struct{}
}

// pendingAppend is an append that raft has not resolved yet.
type pendingAppend struct {
	abort func() // tells its caller that the outcome is unknown; it must not block
}

// enter admits an append, which must leave when it has been resolved.
func (g *AppendGate) enter(a *pendingAppend) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.paused {
		return raft.ErrLeadershipTransferInProgress
	}

	if g.pending == nil {
		g.pending = map[*pendingAppend]struct{}{}
	}
	g.pending[a] = struct{}{}
	return nil
}

// leave reports whether the append was still in flight, which is true for exactly one call.
func (g *AppendGate) leave(a *pendingAppend) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, inFlight := g.pending[a]
	delete(g.pending, a)
	return inFlight
}

// Idle implements failover.AppendGate.
func (g *AppendGate) Idle() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.pending) == 0
}

// SetPaused implements failover.AppendGate.
func (g *AppendGate) SetPaused(paused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.paused = paused
}

// abortAll gives up on the appends in flight. Raft does that when it loses the leadership, but not while its main loop
// waits for the disk.
func (g *AppendGate) abortAll() {
	g.mu.Lock()
	pending := slices.Collect(maps.Keys(g.pending))
	g.mu.Unlock()

	for _, a := range pending {
		a.abort()
	}
}
