package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// dropReplacedLog deletes a log that conflicts with the newest snapshot. That snapshot came from the
// leader, and the process ended before raft deleted the log that it replaces.
func (s *Store) dropReplacedLog(snaps raft.SnapshotStore) error {
	list, err := snaps.List()
	if err != nil || len(list) == 0 {
		return err
	}
	newest := list[0]
	var entry raft.Log
	if err := s.checksummed.GetLog(newest.Index, &entry); err != nil {
		return nil // raft reports an unreadable entry if it needs it
	}
	conflicts := entry.Term != newest.Term
	if !conflicts {
		return nil
	}

	last, err := s.checksummed.LastIndex()
	if err == nil && last > entry.Index {
		err = s.checksummed.DeleteRange(entry.Index+1, last) // suffix first, as in truncatedLog.DeleteRange
	}
	if err != nil {
		return err
	}
	return s.checksummed.clear()
}

var errCandidate = errors.New("this node is a candidate and must keep its configuration")

// failStopSnapshots is a raft.SnapshotStore whose faults are final.
type failStopSnapshots struct {
	guard          *failStop
	store          raft.SnapshotStore
	dir            string // holds the snapshots' directories
	log            *slog.Logger
	isCandidate    func() bool   // see Options.IsCandidate
	lastIndex      func() uint64 // of the log
	checkDirectory func() error  // see Store.CheckDirectory

	newest atomic.Pointer[string] // the directory of the snapshot that a restart would use; nil if there is none
	// skipped holds the IDs of snapshots that were unreadable at startup, when an older one and the log
	// were used instead.
	skipped sync.Map
}

// Create implements raft.SnapshotStore. InstallSnapshot does not end a candidacy of the same term, and raft
// calls Create from its main loop before it adopts the snapshot's configuration.
func (p *failStopSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (sink raft.SnapshotSink, err error) {
	if p.isCandidate != nil && p.isCandidate() {
		return nil, errCandidate
	}
	// If the directory has been moved, the snapshot would go to the old path, and the compaction after it would
	// delete entries from the only complete copy.
	if err := p.checkDirectory(); err != nil {
		return nil, err
	}

	err = p.guard.run(OpCreateSnapshot, p.guard.timeout, func() (err error) {
		sink, err = p.store.Create(version, index, term, conf, confIndex, trans)
		if err != nil {
			return err
		}
		// Raft renames the directory once the snapshot is complete, so both appear together or not at all.
		path := filepath.Join(p.dir, sink.ID()+TmpSuffix, snapshotSumName)
		return writeFileAtomic(path, configurationSum(conf, confIndex))
	})
	if err != nil {
		return nil, err
	}
	return &failStopSink{guard: p.guard, sink: sink, finished: p.setNewest}, nil
}

func (p *failStopSnapshots) setNewest(id string) { p.newest.Store(new(filepath.Join(p.dir, id))) }

// List omits skipped snapshots, because raft would send the newest one to a follower that needs it. It does not verify
// the metadata again: raft acts only on what Open returns, and a leader that hid its snapshot would starve followers.
func (p *failStopSnapshots) List() (list []*raft.SnapshotMeta, err error) {
	err = p.guard.run(OpListSnapshots, p.guard.timeout, func() (err error) {
		list, err = p.store.List()
		return err
	})
	list = slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool {
		_, skipped := p.skipped.Load(m.ID)
		return skipped
	})
	return list, err
}

// Open implements raft.SnapshotStore.
func (p *failStopSnapshots) Open(id string) (meta *raft.SnapshotMeta, rc io.ReadCloser, err error) {
	// At startup, raft falls back to the previous snapshot. The node would forget entries unless the log has them.
	maySkip := p.guard.starting.Load() && p.lastIndex() >= indexInSnapshotName(id)
	if maySkip {
		meta, rc, err = p.openVerified(id)
		if err != nil {
			p.skipped.Store(id, nil)
			p.log.Warn("skipping a corrupt snapshot", "path", filepath.Join(p.dir, id), "err", err)
		}
		return meta, rc, err
	}

	var supersededErr error // returned to raft, but hidden from the guard because it is no fault
	err = p.guard.run(OpOpenSnapshot, snapshotTimeoutFactor*p.guard.timeout, func() (err error) {
		meta, rc, err = p.openVerified(id)
		if err != nil && p.superseded(id) {
			supersededErr = err
			return nil
		}
		return err
	})
	return meta, rc, cmp.Or(err, supersededErr)
}

// openVerified opens a snapshot, whose data raft's store verifies, and verifies its metadata.
func (p *failStopSnapshots) openVerified(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, rc, err := p.store.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if err := verifySnapshotMeta(filepath.Join(p.dir, id), meta); err != nil {
		_ = rc.Close()
		return nil, nil, err
	}

	if p.guard.starting.Load() { // raft restores this one
		p.setNewest(id)
	}
	return meta, openSnapshot{rc, meta}, nil
}

// openSnapshot carries a snapshot's metadata to FSM.Restore, which raft only gives the data.
type openSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// SnapshotMeta returns the metadata of the snapshot that raft passed to FSM.Restore.
func SnapshotMeta(rc io.ReadCloser) (*raft.SnapshotMeta, error) {
	if w, ok := rc.(raft.ReadCloserWrapper); ok {
		rc = w.WrappedReadCloser()
	}
	s, ok := rc.(openSnapshot)
	if !ok {
		return nil, fmt.Errorf("restore snapshot: %T has no metadata", rc)
	}
	return s.meta, nil
}

// LastAppendOf returns when the leader appended the last entry of a snapshot, if the log has that entry. The snapshot
// covers it, so an unreadable one is no reason to fail the node.
func (s *Store) LastAppendOf(meta *raft.SnapshotMeta) (at time.Time, known bool) {
	var entry raft.Log
	err := s.guard.try(OpDateSnapshot, func() error { return s.metered.GetLog(meta.Index, &entry) })
	return entry.AppendedAt, err == nil && entry.Term == meta.Term
}

// superseded reports whether enough newer snapshots exist for the store to have deleted this one. Raft lists
// the snapshots and opens the newest without a lock, so that is not a storage fault.
func (p *failStopSnapshots) superseded(id string) bool {
	kept, err := p.store.List()
	return err == nil && len(kept) == RetainedSnapshots && CompareSnapshots(id, kept[RetainedSnapshots-1].ID) < 0
}

// failStopSink is a raft.SnapshotSink whose faults are final.
type failStopSink struct {
	guard    *failStop
	sink     raft.SnapshotSink
	finished func(id string)
}

func (k *failStopSink) ID() string { return k.sink.ID() }

func (k *failStopSink) Write(b []byte) (n int, err error) {
	err = k.guard.run(OpWriteSnapshot, k.guard.timeout, func() (err error) {
		n, err = k.sink.Write(b)
		return err
	})
	return n, err
}

func (k *failStopSink) Close() error {
	err := k.guard.run(OpFinishSnapshot, snapshotTimeoutFactor*k.guard.timeout, k.sink.Close)
	if err == nil {
		k.finished(k.sink.ID())
	}
	return err
}

func (k *failStopSink) Cancel() error {
	return k.guard.run(OpDiscardSnapshot, snapshotTimeoutFactor*k.guard.timeout, k.sink.Cancel)
}
