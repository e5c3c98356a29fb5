package fsm

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Adapter implements raft.BatchingFSM on top of a Table. The response to each command entry is a
// Result.
type Adapter struct {
	Table *Table
	// Fatal is called on raft's FSM goroutine when an entry cannot be applied, or when a snapshot was
	// written by a newer version. It must terminate the process: continuing would skip the entry, or
	// make the leader resend the snapshot forever.
	Fatal func(error)
}

var (
	_ raft.BatchingFSM = (*Adapter)(nil)
	_ raft.FSMSnapshot = (*frozenSnapshot)(nil)
)

// Apply applies one log entry to the table.
func (a *Adapter) Apply(l *raft.Log) any {
	res := a.Table.Apply(l.Index, l.Data)
	if res.Err != nil && a.Fatal != nil {
		a.Fatal(fmt.Errorf("log index %d cannot be executed: %w; %s", l.Index, res.Err, remedy(res.Err)))
	}
	return res
}

// remedy tells the operator what to do about an entry or snapshot that could not be decoded.
func remedy(err error) string {
	if errors.Is(err, ErrVersion) {
		return "it was written by a newer holdfast: start that version on this node; no data is corrupt"
	}
	return "this node's log is corrupt: replace the node with an empty one, which catches up from the others"
}

// ApplyBatch applies a batch of log entries. Configuration entries are ignored.
func (a *Adapter) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			out[i] = a.Apply(l)
		}
	}
	return out
}

// Snapshot returns a copy-on-write view of the table, which raft persists concurrently with Apply.
func (a *Adapter) Snapshot() (raft.FSMSnapshot, error) {
	if a.Table.Staging() {
		return nil, errors.New("snapshot postponed: a backup restore is in progress") // raft retries
	}
	return &frozenSnapshot{a.Table.Freeze()}, nil
}

// Restore replaces the table's state.
func (a *Adapter) Restore(r io.ReadCloser) error {
	defer r.Close()
	err := a.Table.Restore(r)
	if errors.Is(err, ErrVersion) && a.Fatal != nil {
		a.Fatal(fmt.Errorf("restore snapshot: %w; %s", err, remedy(err)))
	}
	return err
}

type frozenSnapshot struct{ frozen *Frozen }

func (s *frozenSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.frozen.Persist(sink); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (s *frozenSnapshot) Release() { s.frozen.Release() }
