package storage

import (
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// truncatedLog handles the two ways in which a snapshot truncates the log.
//
// After InstallSnapshot, raft deletes the log but keeps its cached last index and term; truncatedLog
// corrects what raft then sees. The corrections depend only on the store's own state, and raft makes the
// calls that matter from its main loop, so they cannot be out of date.
//
// After the node's own snapshot, truncatedLog decides how much of the log survives; see limitCompaction.
type truncatedLog struct {
	*asyncSyncLog
	owner      *Store
	snapshot   atomic.Uint64 // last index of the snapshot that the FSM restored or began last
	unreadable atomic.Uint64 // the entry that getCovered last warned about
}

// logPlaceholder is the type of an entry that truncatedLog makes up. Raft would panic rather than apply it.
const logPlaceholder = raft.LogType(0xff)

// GetLog implements raft.LogStore.
func (l *truncatedLog) GetLog(index uint64, out *raft.Log) error {
	snapshot := l.snapshot.Load()
	last, err := l.LastIndex()
	if err != nil {
		return err
	}

	covered := index <= snapshot
	logReachesSnapshot := last >= snapshot // false if an installed snapshot has left the log empty or shorter
	switch {
	case snapshot == 0 && index == last && l.guard.starting.Load():
		return l.getLast(index, out)
	case logReachesSnapshot && covered:
		return l.getCovered(index, out)
	case logReachesSnapshot:
		return l.asyncSyncLog.GetLog(index, out)
	case covered:
		// A crash between installing the snapshot and deleting the log can leave uncommitted entries here.
		return raft.ErrLogNotFound
	}

	// The cached last index may lie beyond the snapshot. Raft then compares new entries with ones that no
	// longer exist, and would reject them forever. Term 0 conflicts with every entry, so raft overwrites it.
	*out = raft.Log{Index: index, Type: logPlaceholder}
	return nil
}

// getCovered reads an entry that the snapshot covers. Only a lagging follower needs it, and raft sends the snapshot
// if it is not found, so an unreadable one is not a storage fault.
func (l *truncatedLog) getCovered(index uint64, out *raft.Log) error {
	// raft-wal still reads a deleted entry from the segment that it appends to.
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	if index < first {
		return raft.ErrLogNotFound
	}

	read := func() (err error) {
		defer recoverInto(&err)
		return l.store.GetLog(index, out)
	}
	return l.guard.run(OpReadEntry, l.guard.timeout, func() error {
		err := read()
		if okOrNotFound(err) {
			return err
		}
		if l.unreadable.Swap(index) != index { // raft may ask for the same entry again and again
			l.owner.log.Warn("using the snapshot instead of an unreadable log entry; check the disk", "err", err)
		}
		return raft.ErrLogNotFound
	})
}

// getLast answers NewRaft, which reads the last entry for its term before it restores a snapshot. A snapshot that ends
// with that entry has the term too, so the entry need not be readable.
func (l *truncatedLog) getLast(index uint64, out *raft.Log) error {
	snaps, err := l.owner.Snapshots.List()
	if err != nil {
		return err
	}
	if len(snaps) == 0 || snaps[0].Index != index {
		return l.asyncSyncLog.GetLog(index, out)
	}
	*out = raft.Log{Index: index, Term: snaps[0].Term, Type: logPlaceholder}
	return nil
}

// StoreLogs implements raft.LogStore. It refuses entries that the snapshot covers. If the cached last index
// lies before the snapshot, raft takes them for new and would adopt an old configuration among them.
func (l *truncatedLog) StoreLogs(logs []*raft.Log) error {
	if snapshot := l.snapshot.Load(); logs[0].Index <= snapshot {
		return fmt.Errorf("entry %d is covered by the snapshot at index %d", logs[0].Index, snapshot)
	}
	return l.asyncSyncLog.StoreLogs(logs)
}

// StoreLog implements raft.LogStore.
func (l *truncatedLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// DeleteRange implements raft.LogStore.
func (l *truncatedLog) DeleteRange(lo, hi uint64) error {
	hi, ok, err := l.limitCompaction(lo, hi)
	if !ok {
		return err
	}
	last, err := l.LastIndex()
	if err != nil || last == 0 || lo > last {
		return err // placeholders are not stored
	}

	// A replaced log is deleted in chunks from its head. The entries after the snapshot go first: left alone
	// by a crash, they would appear to follow it.
	snapshot := l.snapshot.Load()
	spansSnapshot := lo <= snapshot && snapshot < last
	includesLast := hi >= last
	if spansSnapshot && includesLast {
		if err := l.asyncSyncLog.DeleteRange(snapshot+1, last); err != nil {
			return err
		}
		hi = snapshot
	}
	return l.asyncSyncLog.DeleteRange(lo, hi)
}

// SetSnapshotIndex records the last index of a snapshot that the FSM has restored or begun. The log
// refuses entries up to that index from then on.
func (s *Store) SetSnapshotIndex(index uint64) { s.truncated.snapshot.Store(index) }

// SnapshotIndex returns the index last passed to SetSnapshotIndex.
func (s *Store) SnapshotIndex() uint64 { return s.truncated.snapshot.Load() }
