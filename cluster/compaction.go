package cluster

import (
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

const (
	// compactionRetry is the delay before a check is repeated without new entries.
	compactionRetry = 500 * time.Millisecond
)

// trimsByBytes reports whether compaction may keep fewer than TrailingLogs entries.
func (c *Config) trimsByBytes() bool { return c.SnapshotBytes > 0 && !c.StrictTrailingLogs }

// retention returns the limits that the store enforces when raft compacts the log.
func (c *Config) retention() storage.Retention {
	return storage.Retention{
		SnapshotBytes: c.SnapshotBytes, TrimByBytes: c.trimsByBytes(),
		MinTrailingLogs: c.minTrailingLogs(), TrailingLogs: c.TrailingLogs,
	}
}

// raftTrailingLogs returns how many entries raft itself keeps when it compacts: the configured minimum, plus the
// entry before those, whose term an AppendEntries RPC must state. The store may keep more.
func (c *Config) raftTrailingLogs() uint64 {
	if c.trimsByBytes() {
		return c.minTrailingLogs() + 1
	}
	return c.TrailingLogs + 1
}

// compactor requests a snapshot when the log has grown by enough bytes; raft itself counts only entries. What the
// compactor reads of raft may be out of date, which can only make a snapshot early or late.
type compactor struct {
	n *Node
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

// run returns when the node stops. An idle node has nothing to check and is not woken.
func (c *compactor) run() {
	n := c.n
	if n.cfg.SnapshotBytes == 0 {
		return
	}

	c.inherited = n.store.LastIndex()
	c.checkInherited = true
	for {
		var timeout <-chan time.Time
		grown := n.store.LogGrown()
		again := c.check()
		switch {
		case n.cfg.StrictSnapshotInterval:
			grown = nil
			timeout = time.After(n.cfg.SnapshotInterval)
		case again:
			timeout = time.After(compactionRetry)
		}

		select {
		case <-grown:
		case <-timeout:
		case <-n.ctx.Done():
			return
		}
	}
}

// check takes a snapshot if one is due. It reports whether it must run again even if the log does
// not grow.
func (c *compactor) check() (again bool) {
	n := c.n
	if n.store.CheckDirectory() != nil {
		return true // the store would refuse a snapshot, and fail if it were asked to list them
	}
	snaps, err := n.store.Snapshots.List()
	if err != nil {
		return false // the store has already failed the node
	}

	threshold := n.store.ByteThreshold(snaps)
	from := c.counted + 1 // the first entry that counts towards the threshold
	if len(snaps) > 0 {
		from = max(from, snaps[0].Index+1)
	}

	if c.checkInherited {
		c.checkInherited = false
		// In steady state the log spans up to storage.TrailingRatio+1 thresholds, plus two partial segments.
		if n.cfg.trimsByBytes() && n.store.LogFileBytes() > (storage.TrailingRatio+2)*threshold+2*storage.SegmentSize {
			c.forced = storage.RetainedSnapshots
		}
	}

	last := n.store.LastIndex()
	if c.forced == 0 && n.store.LogBytes(from, last) < threshold {
		return false
	}

	applied := n.replica.Applier().Index()
	replaying := applied < min(c.inherited, last)
	if replaying {
		return true
	}
	if c.forced == 0 && n.store.LogBytes(from, applied) < threshold {
		return true // the log is long enough, but a snapshot would cover only what is applied
	}

	// This fails during a membership change, a restore or an InstallSnapshot. Raft logs the cause.
	if err := n.replica.Wait(n.ctx, n.replica.Raft().Snapshot()); err != nil {
		return true
	}
	c.counted = n.replica.Applier().Index()
	c.forced = max(c.forced-1, 0)
	if c.forced > 0 {
		return true
	}

	if err := n.store.ShrinkBolt(n.ctx, storage.TrailingRatio*threshold); err != nil && n.ctx.Err() == nil {
		n.log.Warn("failed to shrink the log file; retrying after the next snapshot", "error", err)
	}
	return false
}
