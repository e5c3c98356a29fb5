package storage

import "github.com/hashicorp/raft"

// Raft triggers snapshots and compacts the log by entry count, but an entry has anything from a few
// dozen bytes to about 256 KiB. This file adds both limits in bytes. They are multiples of one threshold,
// which grows with the lock table, so disk use and replay time follow the locks held.

const (
	// snapshotRatio is the least ratio of log written between two snapshots to snapshot size. It
	// bounds write amplification and keeps a large table from being snapshotted back to back.
	snapshotRatio = 2
	// TrailingRatio is how many thresholds of log stay behind a snapshot. A follower that is sent the
	// newest snapshot needs the entries after it, and has about two further snapshots' time to start
	// fetching them. The amount is fixed, so no follower, slow or dead, can pin the log.
	TrailingRatio = 3
	// checksPerThreshold is how often the trigger is evaluated while SnapshotBytes are appended.
	checksPerThreshold = 8
)

// Retention bounds the log in bytes. The zero value leaves compaction to raft.
type Retention struct {
	// SnapshotBytes is the smallest amount of log that makes a snapshot due.
	SnapshotBytes uint64
	// TrimByBytes makes the store decide how much of the log survives a compaction: between
	// MinTrailingLogs and TrailingLogs entries. Raft must then be set to spare only the minimum.
	TrimByBytes                   bool
	MinTrailingLogs, TrailingLogs uint64
}

// ByteThreshold returns how many bytes of log make a snapshot due, given the stored snapshots,
// newest first.
func (s *Store) ByteThreshold(snaps []*raft.SnapshotMeta) uint64 {
	if len(snaps) == 0 {
		return s.retention.SnapshotBytes
	}
	return max(s.retention.SnapshotBytes, snapshotRatio*uint64(snaps[0].Size))
}

// limitCompaction returns where a deletion of lo..hi should end, or false if nothing is to be deleted. It
// only ever deletes less than raft asks for, inside raft's own call, so it is safe whatever happens to
// raft's state meanwhile.
//
// A range that includes the last entry is not a compaction but a conflicting suffix or a log replaced by
// InstallSnapshot, and is deleted in full.
func (l *truncatedLog) limitCompaction(lo, hi uint64) (end uint64, ok bool, err error) {
	if !l.owner.retention.TrimByBytes {
		return hi, true, nil
	}

	last, err := l.LastIndex()
	if err != nil {
		return 0, false, err
	}
	if hi >= last {
		return hi, true, nil
	}

	keep, err := l.owner.firstKept(lo)
	if err != nil || keep <= lo {
		return 0, false, err
	}
	return min(hi, keep-1), true, nil
}

// firstKept returns the lowest index to keep in a log that starts at first. The log keeps
// TrailingLogs entries or TrailingRatio thresholds behind the newest snapshot, whichever is less. It
// always reaches back to the previous snapshot, which is used if the newest turns out to be corrupt.
func (s *Store) firstKept(first uint64) (uint64, error) {
	snaps, err := s.Snapshots.List()
	if err != nil || len(snaps) < 2 {
		return first, err
	}

	newest := snaps[0].Index
	previous := snaps[1].Index
	behind := func(entries uint64) uint64 { return newest - min(newest, entries) }
	keepByCount := max(first, behind(s.retention.TrailingLogs))
	keep := s.spanStart(keepByCount, newest, TrailingRatio*s.ByteThreshold(snaps))
	return min(keep, previous, behind(s.retention.MinTrailingLogs)), nil
}

// spanStart walks the log backwards from hi and returns the index at which it has passed limit
// bytes, or lo. It reads those entries whose size is not known yet, which predate this process.
func (s *Store) spanStart(lo, hi, limit uint64) uint64 {
	var sum uint64
	for index := hi; index > lo; index-- {
		size := s.metered.bytes(index, index)
		if size == 0 {
			// The snapshot covers this entry, so an unreadable one is no reason to fail the node.
			var entry raft.Log
			_ = s.guard.try(opMeasureEntry, func() error { return s.metered.GetLog(index, &entry) })
			size = entrySize(&entry)
		}
		sum += size
		if sum >= limit {
			return index
		}
	}
	return lo
}
