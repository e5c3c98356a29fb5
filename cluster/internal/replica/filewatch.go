package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// fileCheckInterval is the time between two checks of the data directory, and the limit of one.
const fileCheckInterval = 2 * time.Second

// FileWatch notices when a node's files are deleted, moved or unmounted under it. The node's memory may then be the last
// copy of the locks, so the process must stay alive until an operator has saved a backup, even if its storage fails.
type FileWatch struct {
	rp  *Replica
	ctx context.Context // ends when the node stops

	missing atomic.Pointer[problem.Problem] // nil while all files are in place
}

// Run checks the files until the node stops.
func (w *FileWatch) Run() {
	rp := w.rp
	for sleep.For(w.ctx, fileCheckInterval) {
		w.check()

		// If the directory itself is intact, a new snapshot replaces the missing one.
		onlySnapshotIsMissing := w.AreMissing() && rp.store.CheckDirectory() == nil
		if onlySnapshotIsMissing && !rp.HasFailed() {
			_ = rp.Wait(w.ctx, rp.Raft().Snapshot()) // raft logs a failure, and the next check tries again
		}
	}
}

// Problem describes the missing files, or returns nil if there are none.
func (w *FileWatch) Problem() *problem.Problem { return w.missing.Load() }

// AreMissing reports whether files were missing at the last check.
func (w *FileWatch) AreMissing() bool { return w.missing.Load() != nil }

// check updates w.missing, unless the disk does not answer.
func (w *FileWatch) check() {
	rp := w.rp
	ctx, cancel := context.WithTimeout(w.ctx, fileCheckInterval)
	defer cancel()
	var cause error
	if err := sleep.Await(ctx, func() { cause = rp.store.CheckFiles() }); err != nil {
		return
	}

	if cause == nil {
		if w.missing.Swap(nil) != nil {
			rp.log.Info("the files of the data directory are back in place")
		}
		return
	}

	text := fmt.Sprintf(`node %s has lost its files (%v), so its memory may be the last copy of the locks: `+
		`do not stop or restart any node, run "holdfast snapshot save FILE" first, with all nodes in --admin-endpoints, `+
		`and then see "Missing files" in the manual`,
		rp.cfg.Storage.NodeID, cause)
	w.missing.Store(&problem.Problem{Kind: problem.FilesMissing, Text: text})
	if due, _ := rp.cfg.Warnings.Allow("files"); due {
		rp.log.Error(text)
	}
}

// awaitFiles returns once the files are in place, so that a failed node can exit and start again, or when the node stops.
func (w *FileWatch) awaitFiles(failure error) {
	w.check()
	if w.AreMissing() {
		w.rp.log.Error("the node has failed, and keeps running only to serve a backup", "error", failure)
	}
	for w.AreMissing() && sleep.For(w.ctx, fileCheckInterval) {
		w.check()
	}
}
