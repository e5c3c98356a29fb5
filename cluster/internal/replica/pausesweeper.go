package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

// PauseSweeper makes a replica readable again for a release that knows no pause, once a pause has ended. Such a release
// stops at a snapshot that has a pause, and at the log entries that began or ended one.
//
// The sweeper replaces all retained snapshots, so that a restart reads neither. It then deletes the first entry of the
// log, so that an empty node is sent a snapshot instead of the whole log.
type PauseSweeper struct {
	rp    *Replica
	wake  chan struct{} // capacity 1
	swept atomic.Uint64 // the table's ResumedAt as of the last complete sweep
}

// PauseSweeper returns the replica's sweeper, which the node must run.
func (rp *Replica) PauseSweeper() *PauseSweeper { return rp.sweeper }

// NeedsPauseSupport reports whether only a release that knows pauses can join this replica.
func (rp *Replica) NeedsPauseSupport() bool { return rp.table.PauseEnd() != 0 || rp.sweeper.isDue() }

func (s *PauseSweeper) isDue() bool { return s.rp.table.ResumedAt() > s.swept.Load() }

// applied runs on raft's FSM goroutine after each batch of entries.
func (s *PauseSweeper) applied() {
	if s.isDue() {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// Run sweeps after each pause until ctx ends.
func (s *PauseSweeper) Run(ctx context.Context) {
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}

		// A sweep fails during a membership change, a restore or an InstallSnapshot. Raft logs the cause.
		for s.isDue() && s.sweep(ctx) != nil {
			if !sleep.For(ctx, compactionRetry) {
				return
			}
		}
	}
}

func (s *PauseSweeper) sweep(ctx context.Context) error {
	rp := s.rp
	resumedAt := rp.table.ResumedAt()
	for range storage.RetainedSnapshots {
		time.Sleep(time.Millisecond) // snapshots of one index are named by the millisecond
		if err := rp.Wait(ctx, rp.Raft().Snapshot()); err != nil {
			return err
		}
	}

	err := context.Canceled
	rp.applier.withoutOwnSnapshot(ctx.Done(), func() { err = rp.store.DropFirstEntry() })
	if err != nil {
		return err
	}
	s.swept.Store(resumedAt)
	rp.log.Info("took snapshots without the pause, which no longer prevents a downgrade", "index", resumedAt)
	return nil
}
