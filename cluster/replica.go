package cluster

import (
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// replica stands between raft and the lock table's adapter. It keeps what raft
// does not give away: the index of the committed configuration, without which a
// membership change cannot be made conditional on the one it was decided on.
type replica struct {
	raft.BatchingFSM
	self    raft.ServerID
	applied func()        // called after anything was applied, on raft's FSM goroutine
	hurry   atomic.Bool   // the node stops, and waits for a snapshot that is being written
	member  atomic.Bool   // self has been in a committed configuration
	last    atomic.Uint64 // index of the latest entry seen
	term    atomic.Uint64 // of the latest entry applied, or of the snapshot taken up
	taking  atomic.Uint64 // last + 1 when a snapshot was begun; 0 = none is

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
	r.noteTerm(logs[len(logs)-1].Term)
	r.applied()
	return res
}

// noteTerm notes that the table has all of this term that came before.
func (r *replica) noteTerm(term uint64) {
	for old := r.term.Load(); old < term && !r.term.CompareAndSwap(old, term); old = r.term.Load() {
	}
}

// Snapshot implements raft.FSM.
func (r *replica) Snapshot() (raft.FSMSnapshot, error) {
	snap, err := r.BatchingFSM.Snapshot()
	if err != nil {
		return nil, err
	}
	r.taking.Store(r.last.Load() + 1)
	return ownSnapshot{snap, r}, nil
}

// ownSnapshot is one that this node takes. Raft lets go of it also where it stores none after all; the next one may be the
// leader's then.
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
	s.r.taking.Store(0)
	s.FSMSnapshot.Release()
}

// takes says whether raft is about to store a snapshot that Snapshot has begun, and not
// one that the leader has sent.
func (r *replica) takes(index uint64) bool {
	begun := r.taking.Swap(0)
	return begun != 0 && index+1 >= begun
}

// Restore implements raft.FSM.
func (r *replica) Restore(rc io.ReadCloser) error {
	if err := r.BatchingFSM.Restore(rc); err != nil {
		return err
	}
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
// this node has applied, and its index; 0 if there is none yet.
func (r *replica) committedConf() (raft.Configuration, uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.conf.Clone(), r.confIndex
}
