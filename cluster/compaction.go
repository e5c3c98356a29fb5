package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft triggers snapshots and compacts the log by entry count, but an entry has anything from a few
// dozen bytes to 128 KiB. This file adds both limits in bytes. They are multiples of one threshold,
// which grows with the lock table, so disk use and replay time follow the locks held.

const (
	// snapshotRatio is the least ratio of log written between two snapshots to snapshot size. It
	// bounds write amplification and keeps a large table from being snapshotted back to back.
	snapshotRatio = 2
	// trailingRatio is how many thresholds of log stay behind a snapshot. A follower that is sent the
	// newest snapshot needs the entries after it, and has about two further snapshots' time to start
	// fetching them. The amount is fixed, so no follower, slow or dead, can pin the log.
	trailingRatio = 3
	// checksPerThreshold is how often the trigger is evaluated while SnapshotBytes are appended.
	checksPerThreshold = 8
	// compactionRetry is the delay before a check is repeated without new entries.
	compactionRetry = 500 * time.Millisecond
)

// byteThreshold returns how many bytes of log make a snapshot due, given the stored snapshots,
// newest first.
func (c *Config) byteThreshold(snaps []*raft.SnapshotMeta) uint64 {
	if len(snaps) == 0 {
		return c.SnapshotBytes
	}
	return max(c.SnapshotBytes, snapshotRatio*uint64(snaps[0].Size))
}

// trimsByBytes reports whether compaction may keep fewer than TrailingLogs entries.
func (c *Config) trimsByBytes() bool { return c.SnapshotBytes > 0 && !c.StrictTrailingLogs }

// raftTrailingLogs returns how many entries raft itself spares when it compacts: those promised,
// and the one before them, which an AppendEntries RPC names. trailingLog may keep more.
func (c *Config) raftTrailingLogs() uint64 {
	if c.trimsByBytes() {
		return c.minTrailingLogs() + 1
	}
	return c.TrailingLogs + 1
}

// trailingLog decides how much of the log survives a compaction. It only ever deletes less than raft
// asks for, inside raft's own call, so it is safe whatever happens to raft's state meanwhile.
type trailingLog struct {
	raft.LogStore
	s   *stores
	cfg *Config
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l trailingLog) IsMonotonic() bool { return l.s.sealed.IsMonotonic() }

// DeleteRange implements raft.LogStore. A range that includes the last entry is not a compaction
// but a conflicting suffix or a log replaced by InstallSnapshot, and is deleted in full.
func (l trailingLog) DeleteRange(lo, hi uint64) error {
	if !l.cfg.trimsByBytes() {
		return l.LogStore.DeleteRange(lo, hi)
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if hi < last {
		keep, err := l.firstKept(lo)
		if err != nil || keep <= lo {
			return err
		}
		hi = min(hi, keep-1)
	}
	return l.LogStore.DeleteRange(lo, hi)
}

// firstKept returns the lowest index to keep in a log that starts at first. The log keeps
// TrailingLogs entries or trailingRatio thresholds behind the newest snapshot, whichever is less. It
// always reaches back to the previous snapshot, which is used if the newest turns out to be corrupt.
func (l trailingLog) firstKept(first uint64) (uint64, error) {
	snaps, err := l.s.snaps.List()
	if err != nil || len(snaps) < 2 {
		return first, err
	}
	newest, previous := snaps[0].Index, snaps[1].Index
	behind := func(entries uint64) uint64 { return newest - min(newest, entries) }
	keep := l.s.spanStart(max(first, behind(l.cfg.TrailingLogs)), newest, trailingRatio*l.cfg.byteThreshold(snaps))
	return min(keep, previous, behind(l.cfg.minTrailingLogs())), nil
}

// spanStart walks the log backwards from hi and returns the index at which it has passed limit
// bytes, or lo. It reads those entries whose size is not known yet, which predate this process.
func (s *stores) spanStart(lo, hi, limit uint64) uint64 {
	for index, sum := hi, uint64(0); index > lo; index-- {
		size := s.metered.bytes(index, index)
		if size == 0 {
			// The snapshot covers this entry, so an unreadable one is no reason to fail the node.
			var entry raft.Log
			_ = s.guard.call("measure a log entry", func() error { return s.metered.GetLog(index, &entry) })
			size = entrySize(&entry)
		}
		if sum += size; sum >= limit {
			return index
		}
	}
	return lo
}

// compactor requests snapshots by bytes. Its view of raft may be out of date, which can only make
// a snapshot early or late.
type compactor struct {
	n *Node
	// inherited is the last index of the log that the node started with. No snapshot competes with
	// its replay.
	inherited uint64
	// owed counts the snapshots needed to cut an oversized inherited log. It takes two, because the
	// log always reaches back to the previous snapshot. -1 = not examined yet.
	owed int
	// counted is the applied index when the last requested snapshot finished. Entries applied while a
	// snapshot is written do not count towards the next, or a slow one would be followed at once.
	counted uint64
}

// compactLog runs until the node stops. An idle node has nothing to check and is not woken.
func (n *Node) compactLog() {
	if n.cfg.SnapshotBytes == 0 {
		return
	}
	c := compactor{n: n, inherited: n.stores.metered.last(), owed: -1}
	for {
		var timeout <-chan time.Time
		grown := n.stores.metered.grown
		switch again := c.check(); {
		case n.cfg.StrictSnapshotInterval:
			grown, timeout = nil, time.After(n.cfg.SnapshotInterval)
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
	n, log := c.n, c.n.stores.metered
	snaps, err := n.stores.snaps.List()
	if err != nil {
		return false // the guard has failed the node
	}
	threshold, from := n.cfg.byteThreshold(snaps), c.counted+1
	if len(snaps) > 0 {
		from = max(from, snaps[0].Index+1)
	}
	if c.owed < 0 {
		c.owed = 0
		// In steady state the log spans up to trailingRatio+1 thresholds, plus two partial segments.
		if n.cfg.trimsByBytes() && n.stores.logFileBytes() > (trailingRatio+2)*threshold+2*walSegmentSize {
			c.owed = snapRetain
		}
	}
	last := log.last()
	if c.owed == 0 && log.bytes(from, last) < threshold {
		return false
	}
	applied := n.replica.last.Load()
	if applied < min(c.inherited, last) || c.owed == 0 && log.bytes(from, applied) < threshold {
		return true
	}
	// This fails during a membership change, a restore or an InstallSnapshot. Raft logs the cause.
	if err := n.wait(n.ctx, n.raft.Load().Snapshot()); err != nil {
		return true
	}
	c.counted, c.owed = n.replica.last.Load(), max(c.owed-1, 0)
	if c.owed > 0 {
		return true
	}
	if err := n.stores.shrinkBolt(n.ctx, trailingRatio*threshold); err != nil && n.ctx.Err() == nil {
		n.log.Warn("failed to shrink the log file; retrying after the next snapshot", "error", err)
	}
	return false
}
