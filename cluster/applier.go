package cluster

import (
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// applier sits between raft and the lock table's adapter. It tracks what raft does not expose: the index
// of the committed configuration, which is needed to make a membership change conditional on the
// configuration that it was decided on.
type applier struct {
	raft.BatchingFSM
	self       raft.ServerID
	applied    func()             // called after anything was applied, on raft's FSM goroutine
	snapshotAt func(index uint64) // called when a snapshot was restored or begun, on raft's FSM goroutine
	stopping   atomic.Bool        // shutdown is waiting for any snapshot in progress: do not throttle it
	member     atomic.Bool        // self has been in a committed configuration
	last       atomic.Uint64      // index of the latest entry applied, or of the snapshot restored
	term       atomic.Uint64      // term of that entry or snapshot

	// snapshotting is held while this node takes a snapshot and compacts its log, or installs the leader's.
	snapshotting chan struct{}

	mu        sync.Mutex
	conf      raft.Configuration // guarded by mu
	confIndex uint64             // guarded by mu; 0 = none committed yet
}

// ApplyBatch implements raft.BatchingFSM.
func (r *applier) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			r.recordConf(raft.DecodeConfiguration(l.Data), l.Index)
		}
	}
	res := r.BatchingFSM.ApplyBatch(logs)
	r.last.Store(logs[len(logs)-1].Index)
	r.term.Store(logs[len(logs)-1].Term)
	r.applied()
	return res
}

// withoutOwnSnapshot runs f while this node takes no snapshot, or not at all if stop closes first. Raft takes
// snapshots outside its main loop. One that finished after a newer snapshot was installed would move raft's
// snapshot index backwards, and compact the log while the main loop deletes it.
func (r *applier) withoutOwnSnapshot(stop <-chan struct{}, f func()) {
	select {
	case r.snapshotting <- struct{}{}:
		defer func() { <-r.snapshotting }()
		f()
	case <-stop:
	}
}

// Snapshot implements raft.FSM. It cannot wait for an installation, which needs the FSM goroutine.
func (r *applier) Snapshot() (raft.FSMSnapshot, error) {
	select {
	case r.snapshotting <- struct{}{}:
	default:
		return nil, errors.New("the leader's snapshot is being installed")
	}
	snap, err := r.BatchingFSM.Snapshot()
	if err != nil {
		<-r.snapshotting
		return nil, err
	}
	r.snapshotAt(r.last.Load())
	return ownSnapshot{snap, r}, nil
}

// ownSnapshot is a snapshot that this node takes. Raft releases it after compaction, or when it gives up.
type ownSnapshot struct {
	raft.FSMSnapshot
	r *applier
}

func (s ownSnapshot) Persist(sink raft.SnapshotSink) error {
	return s.FSMSnapshot.Persist(throttledSink{sink, &s.r.stopping})
}

// throttledSink sleeps before each snapshot write of about 64 KiB. The Go runtime polls the network when a
// core is idle and otherwise only every 10 ms, so on one core every step of every commit would wait that
// long.
type throttledSink struct {
	raft.SnapshotSink
	stopping *atomic.Bool
}

func (u throttledSink) Write(b []byte) (int, error) {
	if !u.stopping.Load() {
		time.Sleep(snapshotPause)
	}
	return u.SnapshotSink.Write(b)
}

// snapshotPause is roughly the time that it takes to encode the data of one write.
const snapshotPause = 250 * time.Microsecond

func (s ownSnapshot) Release() {
	s.FSMSnapshot.Release()
	<-s.r.snapshotting
}

// Restore implements raft.FSM.
func (r *applier) Restore(rc io.ReadCloser) error {
	meta, err := storage.SnapshotMeta(rc)
	if err != nil {
		return err
	}
	if err := r.BatchingFSM.Restore(rc); err != nil {
		return err
	}
	r.recordConf(meta.Configuration, meta.ConfigurationIndex)
	r.last.Store(meta.Index)
	r.term.Store(meta.Term)
	r.snapshotAt(meta.Index)
	r.applied()
	return nil
}

func (r *applier) recordConf(c raft.Configuration, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.confIndex {
		r.conf = c.Clone()
		r.confIndex = index
	}
	if slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == r.self }) {
		r.member.Store(true)
	}
}

// committedConf returns the configuration of the newest committed change that
// this node has applied, and its index; 0 if there is none yet. Callers must not modify it.
func (r *applier) committedConf() (raft.Configuration, uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conf, r.confIndex
}
