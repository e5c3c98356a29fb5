package storage

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// earlyLog has a leader's disk work at the same time as those of the others. Raft stores
// an entry on the leader, which takes a sync, and only then sends it: two disks, one after
// the other. Here the entry is sent at once, and written and synced meanwhile.
//
// It counts as stored on this node too early, then. So what the others answer to it is
// held back until it is (see waitStored): raft commits nothing that only the leader has,
// so nothing is committed, applied or answered that is not durable here. Where no other
// node is needed for that, the entry is synced first, as always.
//
// There is at most one batch that is appended and not synced: recovery after a power cut
// counts on it.
type earlyLog struct {
	guardedLog
	owed   *owedSync            // nil where the log is not in files of its own
	others func() bool          // this node leads, and needs others to commit
	latest atomic.Pointer[owed] // the batch whose sync was put off last
}

// owedSync is how the log's writer has the sync of an append left to him.
type owedSync struct {
	wanted bool
	file   *segmentFile // that has the batch, not synced; nil = it was synced after all
}

// owed is a batch of entries that is on its way to the disk.
type owed struct {
	first uint64
	done  chan struct{}
	err   error // set before done is closed
}

// StoreLogs implements raft.LogStore. Only raft's main loop calls it, and it changes
// the configuration too, so others cannot change meanwhile.
func (l *earlyLog) StoreLogs(logs []*raft.Log) error {
	if err := l.settle(); err != nil {
		return err
	}
	if l.owed == nil || !l.others() || configures(logs) {
		return l.guardedLog.StoreLogs(logs)
	}
	last, start := logs[len(logs)-1].Index, time.Now()
	l.owed.wanted, l.owed.file = true, nil
	err := l.g.do(OpAppend, l.g.timeout, func() error {
		if err := l.s.write(logs); err != nil || l.owed.file != nil {
			return err
		}
		return l.s.mark.stored(last)
	})
	l.owed.wanted = false
	if err != nil || l.owed.file == nil {
		l.g.fsyncs.log.ObserveSince(start)
		return err
	}
	file := l.owed.file
	b := &owed{first: logs[0].Index, done: make(chan struct{}), err: errStoreClosed} // the guard may end the goroutine
	l.latest.Store(b)
	go func() {
		defer close(b.done)
		defer l.g.fsyncs.log.ObserveSince(time.Now())
		b.err = l.g.do(OpSync, l.g.timeout, func() error {
			if err := file.flush(dataSync); err != nil {
				return err
			}
			return l.s.mark.stored(last)
		})
	}()
	return nil
}

// StoreLog implements raft.LogStore.
func (l *earlyLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// DeleteRange implements raft.LogStore.
func (l *earlyLog) DeleteRange(lo, hi uint64) error {
	if err := l.settle(); err != nil {
		return err
	}
	return l.guardedLog.DeleteRange(lo, hi)
}

// settle waits until all that was appended is synced.
func (l *earlyLog) settle() error {
	b := l.latest.Load()
	if b == nil {
		return nil
	}
	<-b.done
	if b.err != nil {
		l.g.endCaller()
	}
	return b.err
}

// WaitDurable returns when the entries up to one that was sent are durable here, or with
// an error when they never will be, or stop is closed.
func (s *Store) WaitDurable(index uint64, stop <-chan struct{}) error {
	b := s.early.latest.Load()
	if b == nil || index < b.first {
		return nil // all before the latest was synced before that was written
	}
	select {
	case <-b.done:
		return b.err
	case <-stop:
		return errStoreClosed
	}
}

// configures says whether there is a change of members among the entries. It counts from
// when it is stored, so this node may need nobody else to commit it.
func configures(logs []*raft.Log) bool {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			return true
		}
	}
	return false
}
