package storage

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// asyncSyncLog overlaps the leader's fsync with replication (Raft thesis, 10.2.1). Raft itself fsyncs an
// entry on the leader and only then sends it, so a commit waits for two disks in sequence.
//
// Here StoreLogs returns before the batch is durable, so raft counts the leader's copy too early. To stay
// safe, the transport holds each AppendEntries response until [Store.WaitDurable] reports that the leader
// has synced the same entries. Raft cannot reach a quorum without such a response, so nothing is committed,
// applied or acknowledged before it is durable here. If the leader needs no follower to commit, StoreLogs
// syncs before it returns.
//
// Invariant: at most one batch is appended but unsynced. Recovery after a power cut depends on it.
type asyncSyncLog struct {
	failStopLog
	deferral       *syncDeferral               // nil if the log is in bbolt, which always syncs
	needsFollowers func() bool                 // see Options.NeedsFollowers
	pending        atomic.Pointer[pendingSync] // the most recent batch whose fsync was deferred
}

// syncDeferral lets asyncSyncLog take over the fsync that raft-wal issues during an append. Only the
// goroutine that appends uses it.
type syncDeferral struct {
	requested bool
	file      *segmentFile // holds the unsynced batch; nil if the segment synced it anyway
}

// pendingSync is the fsync of one batch, in flight or finished.
type pendingSync struct {
	first uint64
	done  chan struct{}
	err   error // set before done is closed
}

// StoreLogs implements raft.LogStore. Only raft's main loop calls it. Role and configuration change only in
// that loop, so the result of needsFollowers holds for the whole call.
func (l *asyncSyncLog) StoreLogs(logs []*raft.Log) error {
	if err := l.waitPending(); err != nil {
		return err
	}

	mayDefer := l.deferral != nil && l.needsFollowers() && !hasConfiguration(logs)
	if !mayDefer {
		return l.failStopLog.StoreLogs(logs)
	}

	// Append, and ask the segment to leave its fsync to this function. Even without an fsync the append can block on
	// a frozen file system, so LatestFsync includes it while it runs.
	defer l.guard.fsyncs.latest.begin(1).discard()
	last := logs[len(logs)-1].Index
	start := time.Now()
	l.deferral.requested = true
	l.deferral.file = nil
	err := l.guard.run(OpAppend, l.guard.timeout, func() error {
		if err := l.store.write(logs); err != nil {
			return err
		}
		deferred := l.deferral.file != nil
		if deferred {
			return nil // the watermark must not advance before the fsync
		}
		return l.store.watermark.noteAppend(last)
	})
	l.deferral.requested = false
	syncedAlready := l.deferral.file == nil
	if err != nil || syncedAlready {
		l.guard.fsyncs.log.ObserveSince(start)
		return err
	}

	// Sync in the background, while raft replicates the batch.
	file := l.deferral.file
	// err is preset because a storage fault ends the goroutine before it can assign one.
	batch := &pendingSync{first: logs[0].Index, done: make(chan struct{}), err: errStoreClosed}
	l.pending.Store(batch)
	go func() {
		defer close(batch.done)
		defer l.guard.fsyncs.log.ObserveSince(time.Now())
		defer l.guard.fsyncs.latest.begin(1).end()
		batch.err = l.guard.run(OpSync, l.guard.timeout, func() error {
			if err := file.flush(dataSync); err != nil {
				return err
			}
			return l.store.watermark.noteAppend(last)
		})
	}()
	return nil
}

// StoreLog implements raft.LogStore.
func (l *asyncSyncLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// DeleteRange implements raft.LogStore.
func (l *asyncSyncLog) DeleteRange(lo, hi uint64) error {
	if err := l.waitPending(); err != nil {
		return err
	}
	return l.failStopLog.DeleteRange(lo, hi)
}

// waitPending waits until every appended entry is durable.
func (l *asyncSyncLog) waitPending() error {
	batch := l.pending.Load()
	if batch == nil {
		return nil
	}

	<-batch.done
	if batch.err != nil {
		l.guard.endCaller() // as if the caller had made the failed fsync itself
	}
	return batch.err
}

// WaitDurable blocks until the log is durable up to index, which must have been appended. It returns an
// error if the fsync failed or stop is closed first.
func (s *Store) WaitDurable(index uint64, stop <-chan struct{}) error {
	batch := s.async.pending.Load()
	if batch == nil || index < batch.first {
		return nil // earlier batches were synced before the latest was appended
	}

	select {
	case <-batch.done:
		return batch.err
	case <-stop:
		return errStoreClosed
	}
}

// hasConfiguration reports whether the entries include a configuration change. A configuration takes effect
// when it is stored, so the leader may need no follower to commit it.
func hasConfiguration(logs []*raft.Log) bool {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			return true
		}
	}
	return false
}
