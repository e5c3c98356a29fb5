package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// fileCheckInterval is the time between two checks of the data directory, and the limit of one.
const fileCheckInterval = 2 * time.Second

// fileWatch notices when a node's files are deleted, moved or unmounted under it. The node's memory may then be the last
// copy of the locks, so the process must stay alive until an operator has saved a backup, even if its storage fails.
type fileWatch struct {
	n *Node

	missing atomic.Pointer[problem.Problem] // nil while all files are in place
}

func (w *fileWatch) run() {
	n := w.n
	for sleep.For(n.ctx, fileCheckInterval) {
		w.check()

		// If the directory itself is intact, a new snapshot replaces the missing one.
		onlySnapshotIsMissing := w.areMissing() && n.store.CheckDirectory() == nil
		if onlySnapshotIsMissing && !n.replica.HasFailed() {
			_ = n.replica.Wait(n.ctx, n.replica.Raft().Snapshot()) // raft logs a failure, and the next check tries again
		}
	}
}

func (w *fileWatch) areMissing() bool { return w.missing.Load() != nil }

// check updates w.missing, unless the disk does not answer.
func (w *fileWatch) check() {
	n := w.n
	ctx, cancel := context.WithTimeout(n.ctx, fileCheckInterval)
	defer cancel()
	var cause error
	if err := await(ctx, func() { cause = n.store.CheckFiles() }); err != nil {
		return
	}

	if cause == nil {
		if w.missing.Swap(nil) != nil {
			n.log.Info("the files of the data directory are back in place")
		}
		return
	}

	text := fmt.Sprintf(`node %s has lost its files (%v), so its memory may be the last copy of the locks: `+
		`do not stop or restart any node, run "holdfast snapshot save FILE" first, with all nodes in --admin-endpoints, `+
		`and then see "Missing files" in the manual`,
		n.cfg.NodeID, cause)
	w.missing.Store(&problem.Problem{Kind: problem.FilesMissing, Text: text})
	if due, _ := n.warnings.Allow("files"); due {
		n.log.Error(text)
	}
}

// awaitFiles returns once the files are in place, so that a failed node can exit and start again, or when the node stops.
func (w *fileWatch) awaitFiles(failure error) {
	w.check()
	if w.areMissing() {
		w.n.log.Error("the node has failed, and keeps running only to serve a backup", "error", failure)
	}
	for w.areMissing() && sleep.For(w.n.ctx, fileCheckInterval) {
		w.check()
	}
}
