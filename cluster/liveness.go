package cluster

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// livenessWait is how long the leadership loop may take to answer.
	livenessWait = 2 * time.Second
	// maxLoopStall keeps a long StoreTimeout from hiding a deadlock.
	maxLoopStall = 6 * time.Second
	// stallChecks is how many consecutive checks must find raft's main loop stalled. Counting
	// checks instead of time means that a process pause costs one check, however long it lasts.
	stallChecks = 6
)

// watchdog detects that raft's main loop is stuck.
type watchdog struct {
	n     *Node
	stuck atomic.Bool
}

// stallLimit is how long raft's main loop may go without answering or making progress. A write counts as
// progress until StoreTimeout, so a disk that pauses does not get the node restarted.
func (w *watchdog) stallLimit() time.Duration {
	return min(max(2*w.n.cfg.StoreTimeout, livenessWait), maxLoopStall)
}

// run maintains w.stuck until the node stops. A main loop that does not answer is not
// stuck while it makes progress: a supervisor that restarted a node in the middle of a long
// snapshot transfer or log replay would keep it from ever catching up.
func (w *watchdog) run() {
	n := w.n
	r := n.replica.Raft()
	progress := n.store.WatchProgress()
	ticker := time.NewTicker(w.stallLimit() / stallChecks)
	defer ticker.Stop()

	answered := w.pingMainLoop(r)
	stalls := 0 // consecutive checks with neither an answer nor progress
	for {
		select {
		case <-n.ctx.Done():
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
			n.log.Error("raft's main loop is stuck; the node reports that it is not live", "stalled_for", w.stallLimit())
		case !stuck && wasStuck:
			n.log.Info("raft's main loop is running again")
		}
	}
}

// pingMainLoop returns a channel that is closed when raft's main loop has answered, or raft has
// shut down. The loop rejects a bootstrap with an empty configuration in every state, before it
// touches storage, timers or the network.
func (w *watchdog) pingMainLoop(r *raft.Raft) <-chan struct{} {
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		_ = w.n.replica.Resolve(r.BootstrapCluster(raft.Configuration{}))
	}()
	return answered
}
