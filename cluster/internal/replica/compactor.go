package replica

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

const (
	// compactionRetry is the delay before a check is repeated without new entries.
	compactionRetry = 500 * time.Millisecond
)

// Compactor requests a snapshot when the log has grown by enough bytes; raft itself counts only entries. What the
// compactor reads of raft may be out of date, which can only make a snapshot early or late.
type Compactor struct {
	rp *Replica
	// inherited is the last index of the log that the node started with. No snapshot competes with
	// its replay.
	inherited uint64
	// checkInherited is set until the size of that log has been checked.
	checkInherited bool
	// forced counts the snapshots that are still needed to cut an oversized inherited log, whatever the
	// threshold. It takes two, because the log always reaches back to the previous snapshot.
	forced int
	// counted is the applied index when the last requested snapshot finished. Entries applied while a
	// snapshot is written do not count towards the next, or a slow one would be followed at once.
	counted uint64
}

// NewCompactor returns the compactor of a replica.
func NewCompactor(rp *Replica) *Compactor { return &Compactor{rp: rp} }

// Run checks the log once per interval until ctx ends. If interval is 0 it checks as the log grows, so an idle node is
// not woken.
func (c *Compactor) Run(ctx context.Context, interval time.Duration) {
	rp := c.rp
	if rp.cfg.Storage.Retention.SnapshotBytes == 0 {
		return
	}

	c.inherited = rp.store.LastIndex()
	c.checkInherited = true
	for {
		var timeout <-chan time.Time
		grown := rp.store.LogGrown()
		again := c.Check(ctx)
		switch {
		case interval > 0:
			grown = nil
			timeout = time.After(interval)
		case again:
			timeout = time.After(compactionRetry)
		}

		select {
		case <-grown:
		case <-timeout:
		case <-ctx.Done():
			return
		}
	}
}

// Check takes a snapshot if one is due. It reports whether it must run again even if the log does
// not grow.
func (c *Compactor) Check(ctx context.Context) (again bool) {
	rp := c.rp
	if rp.store.CheckDirectory() != nil {
		return true // the store would refuse a snapshot, and fail if it were asked to list them
	}
	snaps, err := rp.store.Snapshots.List()
	if err != nil {
		return false // the store has already failed the node
	}

	threshold := rp.store.ByteThreshold(snaps)
	from := c.counted + 1 // the first entry that counts towards the threshold
	if len(snaps) > 0 {
		from = max(from, snaps[0].Index+1)
	}

	if c.checkInherited {
		c.checkInherited = false
		// In steady state the log spans up to storage.TrailingRatio+1 thresholds, plus two partial segments.
		trimsByBytes := rp.cfg.Storage.Retention.TrimByBytes
		if trimsByBytes && rp.store.LogFileBytes() > (storage.TrailingRatio+2)*threshold+2*storage.SegmentSize {
			c.forced = storage.RetainedSnapshots
		}
	}

	last := rp.store.LastIndex()
	if c.forced == 0 && rp.store.LogBytes(from, last) < threshold {
		return false
	}

	applied := rp.applier.Index()
	replaying := applied < min(c.inherited, last)
	if replaying {
		return true
	}
	if c.forced == 0 && rp.store.LogBytes(from, applied) < threshold {
		return true // the log is long enough, but a snapshot would cover only what is applied
	}

	// This fails during a membership change, a restore or an InstallSnapshot. Raft logs the cause.
	if err := rp.Wait(ctx, rp.Raft().Snapshot()); err != nil {
		return true
	}
	c.counted = rp.applier.Index()
	c.forced = max(c.forced-1, 0)
	if c.forced > 0 {
		return true
	}

	if err := rp.store.ShrinkBolt(ctx, storage.TrailingRatio*threshold); err != nil && ctx.Err() == nil {
		rp.log.Warn("failed to shrink the log file; retrying after the next snapshot", "error", err)
	}
	return false
}
