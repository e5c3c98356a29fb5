package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// minLoopStall keeps a short StoreTimeout from making a busy loop look stuck.
	minLoopStall = 2 * time.Second
	// maxLoopStall keeps a long StoreTimeout from hiding a deadlock.
	maxLoopStall = 6 * time.Second
	// stallChecks is how many consecutive checks must find raft's main loop stalled. Counting
	// checks instead of time means that a process pause costs one check, however long it lasts.
	stallChecks = 6
)

// Watchdog detects that raft's main loop is stuck.
type Watchdog struct {
	rp    *Replica
	stuck atomic.Bool
}

// NewWatchdog returns the watchdog of a replica.
func NewWatchdog(rp *Replica) *Watchdog { return &Watchdog{rp: rp} }

// Stuck reports whether the main loop was stuck at the last check.
func (w *Watchdog) Stuck() bool { return w.stuck.Load() }

// StallLimit is how long raft's main loop may go without answering or making progress. A write counts as
// progress until StoreTimeout, so a disk that pauses does not get the node restarted.
func (w *Watchdog) StallLimit() time.Duration {
	return min(max(2*w.rp.cfg.Storage.Timeout, minLoopStall), maxLoopStall)
}

// Run checks the main loop until ctx ends. A main loop that does not answer is not
// stuck while it makes progress: a supervisor that restarted a node in the middle of a long
// snapshot transfer or log replay would keep it from ever catching up.
func (w *Watchdog) Run(ctx context.Context) {
	rp := w.rp
	r := rp.Raft()
	progress := rp.store.WatchProgress()
	ticker := time.NewTicker(w.StallLimit() / stallChecks)
	defer ticker.Stop()

	answered := w.pingMainLoop(r)
	stalls := 0 // consecutive checks with neither an answer nor progress
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		working, reading := progress()
		select {
		case <-answered:
			stalls = 0
			answered = w.pingMainLoop(r)
		default:
			stalls++
			// A leader's replication reads the log independently of the main loop, so its reads prove nothing.
			loopReads := reading && r.State() != raft.Leader
			if working || loopReads {
				stalls = 0
			}
		}

		stuck := stalls >= stallChecks
		wasStuck := w.stuck.Swap(stuck)
		switch {
		case stuck && !wasStuck:
			rp.log.Error("raft's main loop is stuck; the node reports that it is not live", "stalled_for", w.StallLimit())
		case !stuck && wasStuck:
			rp.log.Info("raft's main loop is running again")
		}
	}
}

// pingMainLoop returns a channel that is closed when raft's main loop has answered, or raft has
// shut down. The loop rejects a bootstrap with an empty configuration in every state, before it
// touches storage, timers or the network.
func (w *Watchdog) pingMainLoop(r *raft.Raft) <-chan struct{} {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_ = w.rp.resolve(r.BootstrapCluster(raft.Configuration{}))
	}()
	return answered
}
