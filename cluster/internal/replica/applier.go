package replica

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

// Applier sits between raft and the lock table's adapter. It tracks what raft does not expose: the index
// of the committed configuration, which is needed to make a membership change conditional on the
// configuration that it was decided on.
type Applier struct {
	raft.BatchingFSM
	self       raft.ServerID
	applied    func()             // called after anything was applied, on raft's FSM goroutine
	snapshotAt func(index uint64) // called when a snapshot was restored or begun, on raft's FSM goroutine
	stopping   atomic.Bool        // shutdown is waiting for any snapshot in progress: do not throttle it
	member     atomic.Bool        // self has been in a committed configuration
	last       atomic.Uint64      // index of the latest entry applied, or of the snapshot restored
	term       atomic.Uint64      // term of that entry or snapshot

	// restored is called when a snapshot was restored, on raft's FSM goroutine.
	restored func(*raft.SnapshotMeta)

	// configured is called with each committed configuration, on raft's FSM goroutine.
	configured func(raft.Configuration)

	// snapshotting is held while this node takes a snapshot and compacts its log, or installs the leader's.
	snapshotting chan struct{}

	mu        sync.Mutex
	conf      raft.Configuration // guarded by mu
	confIndex uint64             // guarded by mu; 0 = none committed yet
}

// ApplyBatch implements raft.BatchingFSM.
func (a *Applier) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			a.recordConf(raft.DecodeConfiguration(l.Data), l.Index)
		}
	}
	res := a.BatchingFSM.ApplyBatch(logs)

	// Publish the index only now, so that a reader finds a configuration and a table that are at least as new.
	newest := logs[len(logs)-1]
	a.last.Store(newest.Index)
	a.term.Store(newest.Term)
	a.applied()
	return res
}

// withoutOwnSnapshot runs f while this node takes no snapshot, or not at all if stop closes first. Raft takes
// snapshots outside its main loop. One that finished after a newer snapshot was installed would move raft's
// snapshot index backwards, and compact the log while the main loop deletes it.
func (a *Applier) withoutOwnSnapshot(stop <-chan struct{}, f func()) {
	select {
	case a.snapshotting <- struct{}{}:
		defer func() { <-a.snapshotting }()
		f()
	case <-stop:
	}
}

// Snapshot implements raft.FSM. It fails while the leader's snapshot is being installed. Waiting would deadlock,
// because the installation needs raft's FSM goroutine, on which this method runs.
func (a *Applier) Snapshot() (raft.FSMSnapshot, error) {
	select {
	case a.snapshotting <- struct{}{}:
	default:
		return nil, errors.New("the leader's snapshot is being installed")
	}

	snap, err := a.BatchingFSM.Snapshot()
	if err != nil {
		<-a.snapshotting
		return nil, err
	}

	a.snapshotAt(a.last.Load())
	return ownSnapshot{snap, a}, nil // its Release ends the exclusion
}

// ownSnapshot is a snapshot that this node takes. Raft releases it after compaction, or when it gives up.
type ownSnapshot struct {
	raft.FSMSnapshot
	applier *Applier
}

func (s ownSnapshot) Persist(sink raft.SnapshotSink) error {
	return s.FSMSnapshot.Persist(throttledSink{sink, &s.applier.stopping})
}

// throttledSink sleeps before each snapshot write of about 64 KiB. The Go runtime polls the network when a
// core is idle and otherwise only every 10 ms. Without the pauses, a snapshot on one core would make every step of
// every commit wait that long.
type throttledSink struct {
	raft.SnapshotSink
	stopping *atomic.Bool
}

func (s throttledSink) Write(b []byte) (int, error) {
	if !s.stopping.Load() {
		time.Sleep(snapshotPause)
	}
	return s.SnapshotSink.Write(b)
}

// snapshotPause is roughly the time that it takes to encode the data of one write.
const snapshotPause = 250 * time.Microsecond

func (s ownSnapshot) Release() {
	s.FSMSnapshot.Release()
	<-s.applier.snapshotting
}

// Restore implements raft.FSM.
func (a *Applier) Restore(rc io.ReadCloser) error {
	meta, err := storage.SnapshotMeta(rc)
	if err != nil {
		return err
	}
	if err := a.BatchingFSM.Restore(rc); err != nil {
		return err
	}

	a.recordConf(meta.Configuration, meta.ConfigurationIndex)
	a.last.Store(meta.Index)
	a.term.Store(meta.Term)
	a.snapshotAt(meta.Index)
	a.restored(meta)
	a.applied()
	return nil
}

// recordConf keeps a committed configuration, unless a newer one is known.
func (a *Applier) recordConf(c raft.Configuration, index uint64) {
	a.configured(c)

	a.mu.Lock()
	defer a.mu.Unlock()
	if index > a.confIndex {
		a.conf = c.Clone()
		a.confIndex = index
	}
	if slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == a.self }) {
		a.member.Store(true)
	}
}

// CommittedConf returns the configuration of the newest committed change that
// this node has applied, and its index; 0 if there is none yet. Callers must not modify it.
func (a *Applier) CommittedConf() (raft.Configuration, uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.conf, a.confIndex
}

// Index returns the index of the latest entry applied, or of the snapshot restored.
func (a *Applier) Index() uint64 { return a.last.Load() }

// Term returns the term of the latest entry applied, or of the snapshot restored.
func (a *Applier) Term() uint64 { return a.term.Load() }

// Snapshotting reports whether a snapshot is being taken or installed. Tests time their faults by it.
func (a *Applier) Snapshotting() bool { return len(a.snapshotting) > 0 }
