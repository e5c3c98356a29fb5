package cluster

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
func (a *activity) step() { a.begin(); a.end() }

// advanced reports whether an operation was in flight at any time since the previous call with
// the same cursor.
func (a *activity) advanced(cursor *uint64) bool {
	previous := *cursor
	*cursor = a.ended.Load()
	return a.begun.Load() > previous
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

// ofStorageCall returns the activity that a guarded storage call belongs to.
func (p *progress) ofStorageCall(op string) *activity {
	switch op {
	case "append to the log", "sync the log", "delete from the log", writeVote,
		"create a snapshot", "write a snapshot", "finish a snapshot", "discard a snapshot":
		return &p.driven
	case "read a log entry", "open a snapshot":
		return &p.reads
	}
	return &p.other
}

// receiving tracks reads of a snapshot from the leader. Storage writes are not enough for that:
// the main loop also reads a rejected snapshot to its end. Reads of r must time out.
func (p *progress) receiving(r io.Reader) io.Reader { return receivingReader{r, &p.driven} }

type receivingReader struct {
	io.Reader
	activity *activity
}

func (r receivingReader) Read(b []byte) (int, error) {
	r.activity.begin()
	defer r.activity.end()
	return r.Reader.Read(b)
}

// applying tracks a state machine. The main loop waits for it during a restore, and whenever it is
// too far behind, as during the replay of a long log.
func (p *progress) applying(fsm raft.BatchingFSM) raft.BatchingFSM {
	return trackedFSM{fsm, &p.driven}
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
