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

// replica stands between raft and the lock table's adapter. It keeps what raft
// does not give away: the index of the committed configuration, without which a
// membership change cannot be made conditional on the one it was decided on.
type replica struct {
	raft.BatchingFSM
	self       raft.ServerID
	applied    func()             // called after anything was applied, on raft's FSM goroutine
	snapshotAt func(index uint64) // called when a snapshot was restored or begun, on raft's FSM goroutine
	hurry      atomic.Bool        // the node stops, and waits for a snapshot that is being written
	member     atomic.Bool        // self has been in a committed configuration
	last       atomic.Uint64      // index of the latest entry applied, or of the snapshot restored
	term       atomic.Uint64      // of the latest entry applied, or of the snapshot taken up

	// snapshotting is held while this node takes a snapshot and compacts its log, or installs the leader's.
	snapshotting chan struct{}

	mu        sync.Mutex
	conf      raft.Configuration // guarded by mu
	confIndex uint64             // guarded by mu; 0 = none committed yet
}

// ApplyBatch implements raft.BatchingFSM.
func (r *replica) ApplyBatch(logs []*raft.Log) []any {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			r.noteConf(raft.DecodeConfiguration(l.Data), l.Index)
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
func (r *replica) withoutOwnSnapshot(stop <-chan struct{}, f func()) {
	select {
	case r.snapshotting <- struct{}{}:
		defer func() { <-r.snapshotting }()
		f()
	case <-stop:
	}
}

// Snapshot implements raft.FSM. It cannot wait for an installation, which needs the FSM goroutine.
func (r *replica) Snapshot() (raft.FSMSnapshot, error) {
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
	r *replica
}

func (s ownSnapshot) Persist(sink raft.SnapshotSink) error {
	return s.FSMSnapshot.Persist(unhurried{sink, &s.r.hurry})
}

// unhurried pauses before each write of a snapshot, some 64 KiB. Go looks at the network when it has a core with nothing
// to do, and otherwise every 10 ms: on one core each step of each commit would wait for that.
type unhurried struct {
	raft.SnapshotSink
	hurry *atomic.Bool
}

func (u unhurried) Write(b []byte) (int, error) {
	if !u.hurry.Load() {
		time.Sleep(snapshotPause)
	}
	return u.SnapshotSink.Write(b)
}

// snapshotPause is about as long as it takes to make what one write brings.
const snapshotPause = 250 * time.Microsecond

func (s ownSnapshot) Release() {
	s.FSMSnapshot.Release()
	<-s.r.snapshotting
}

// Restore implements raft.FSM.
func (r *replica) Restore(rc io.ReadCloser) error {
	meta, err := storage.SnapshotMeta(rc)
	if err != nil {
		return err
	}
	if err := r.BatchingFSM.Restore(rc); err != nil {
		return err
	}
	r.noteConf(meta.Configuration, meta.ConfigurationIndex)
	r.last.Store(meta.Index)
	r.term.Store(meta.Term)
	r.snapshotAt(meta.Index)
	r.applied()
	return nil
}

func (r *replica) noteConf(c raft.Configuration, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.confIndex {
		r.conf, r.confIndex = c.Clone(), index
	}
	if slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == r.self }) {
		r.member.Store(true)
	}
}

// committedConf returns the configuration of the newest committed change that
// this node has applied, and its index; 0 if there is none yet. Callers must not modify it.
func (r *replica) committedConf() (raft.Configuration, uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conf, r.confIndex
}
