package storage

import (
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// activity tracks operations of one kind. Each operation must have a timeout of its own, because
// it counts as progress for as long as it is in flight.
type activity struct{ begun, ended atomic.Uint64 }

func (a *activity) begin() { a.begun.Add(1) }
func (a *activity) end()   { a.ended.Add(1) }

// step records completed work that has no timeout, and so must not count while in flight.
func (a *activity) step() {
	a.begin()
	a.end()
}

// advanced reports whether an operation was in flight at any time since the previous call with
// the same cursor.
func (a *activity) advanced(cursor *uint64) bool {
	// An operation that had not ended by the previous call was in flight then, or has begun since.
	endedBefore := *cursor
	*cursor = a.ended.Load()
	return a.begun.Load() > endedBefore
}

// progress tracks the work that can keep raft's main loop busy for a long time. It lets the
// liveness check tell a busy loop from a stuck one.
type progress struct {
	// driven is work that the main loop does or starts: storage writes, receiving a snapshot, and
	// applying entries or a snapshot. It ends soon after the main loop stops.
	driven activity
	// reads are reads of log entries and snapshots. They say nothing about a leader's main loop,
	// because its replication goroutines repeat them indefinitely for a peer that is down.
	reads activity
	// other is every remaining storage call. It never counts.
	other activity
}

// ofStorageCall returns the activity that a storage operation belongs to.
func (p *progress) ofStorageCall(op Op) *activity {
	switch op {
	case OpAppend, OpSync, OpDelete, OpWriteVote,
		OpCreateSnapshot, OpWriteSnapshot, OpFinishSnapshot, OpDiscardSnapshot:
		return &p.driven
	case OpReadEntry, OpOpenSnapshot:
		return &p.reads
	}
	return &p.other
}

// WatchProgress returns a function for one goroutine to poll. Its results report whether, since the previous
// call, there was work that raft's main loop drives, and whether log entries or snapshots were read.
func (s *Store) WatchProgress() func() (working, reading bool) {
	var driven, reads uint64
	p := &s.guard.progress
	return func() (working, reading bool) { return p.driven.advanced(&driven), p.reads.advanced(&reads) }
}

// TrackReceive counts reads of a snapshot from the leader as progress. Storage writes are not enough for
// that, because the main loop also reads a rejected snapshot to its end. Reads of r must time out.
func (s *Store) TrackReceive(r io.Reader) io.Reader {
	return receivingReader{r, &s.guard.progress.driven}
}

type receivingReader struct {
	io.Reader
	activity *activity
}

func (r receivingReader) Read(b []byte) (int, error) {
	r.activity.begin()
	defer r.activity.end()
	return r.Reader.Read(b)
}

// TrackFSM counts the state machine's work as progress. The main loop waits for the FSM during a restore
// and whenever it is too far behind, as during the replay of a long log.
func (s *Store) TrackFSM(fsm raft.BatchingFSM) raft.BatchingFSM {
	return trackedFSM{fsm, &s.guard.progress.driven}
}

type trackedFSM struct {
	raft.BatchingFSM
	activity *activity
}

func (f trackedFSM) ApplyBatch(logs []*raft.Log) []any {
	defer f.activity.step()
	return f.BatchingFSM.ApplyBatch(logs)
}

func (f trackedFSM) Restore(rc io.ReadCloser) error {
	return f.BatchingFSM.Restore(restoringReader{rc, f.activity})
}

type restoringReader struct {
	io.ReadCloser
	activity *activity
}

func (r restoringReader) Read(b []byte) (int, error) {
	defer r.activity.step()
	return r.ReadCloser.Read(b)
}
