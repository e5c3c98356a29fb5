package replica

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// historyDir is the directory of the lock history, within the data directory.
const historyDir = "history"

// recordingFSM tells the history about entries and snapshots.
type recordingFSM struct {
	adapter *fsm.Adapter
	history *history.Recorder
	replica *Replica
}

func (f recordingFSM) Apply(l *raft.Log) any {
	r := f.replica.Raft()
	inCurrentTerm := r != nil && r.CurrentTerm() == l.Term
	e := history.Entry{Index: l.Index, Appended: l.AppendedAt, Current: inCurrentTerm}
	return history.ApplyEntry(f.history, e, func() fsm.Result { return f.adapter.Apply(l).(fsm.Result) })
}

func (f recordingFSM) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			out[i] = f.Apply(l)
		}
	}
	return out
}

func (f recordingFSM) Snapshot() (raft.FSMSnapshot, error) {
	snap, err := f.adapter.Snapshot()
	if err == nil {
		f.history.Checkpoint()
	}
	return snap, err
}

func (f recordingFSM) Restore(r io.ReadCloser) error {
	err := f.adapter.Restore(r)
	if err == nil {
		f.history.Restored()
	}
	return err
}
