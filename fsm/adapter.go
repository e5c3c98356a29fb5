package fsm

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// ErrDiverged means that the log contradicts what the table has applied. Adapter passes it to Fatal.
var ErrDiverged = errors.New("log diverged")

// Adapter implements raft.BatchingFSM on top of a Table. The response to each command entry is a
// Result.
type Adapter struct {
	Table *Table
	// Fatal is called on raft's FSM goroutine when an entry cannot be applied or shows that the table has
	// diverged, or when a snapshot was written by a newer version. It must terminate the process: continuing
	// would skip the entry, or make the leader resend the snapshot forever.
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
	if res.Stale && a.Fatal != nil {
		if err := a.checkEpoch(l); err != nil {
			a.Fatal(err)
		}
	}
	return res
}

// checkEpoch fails if a stale entry proves that the table has not applied the log that precedes it.
//
// A leader takes an entry's epoch from a Takeover that it has applied. That Takeover is committed, so it precedes the
// entry in every log, and a table's epoch never decreases: a restore ends in a Takeover, and snapshots and Refound keep
// the epoch. A stale entry therefore has a lower epoch than the table, unless a voter has forgotten committed entries
// and a leader has replaced them.
func (a *Adapter) checkEpoch(l *raft.Log) error {
	e, err := DecodeEntry(l.Data)
	if err != nil || e.Epoch <= a.Table.Epoch() {
		return err
	}
	return fmt.Errorf("%w: entry %d follows a takeover at index %d that this node has not applied; "+
		"if a node was reverted to an older disk image, locks may be lost: pause grants with \"holdfast pause\"",
		ErrDiverged, l.Index, e.Epoch)
}

// remedy tells the operator what to do about an entry or snapshot that could not be decoded.
func remedy(err error) string {
	if errors.Is(err, ErrVersion) {
		return "it was written by a newer holdfast: start that version on this node; no data is corrupt"
	}
	return "this node's log is corrupt"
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
