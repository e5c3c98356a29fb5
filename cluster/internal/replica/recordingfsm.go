package replica

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// historyDir is the directory of the lock history, within the data directory.
const historyDir = "history"

// recordingFSM tells the history, the outage detector and the observer of OnEntry about entries and snapshots.
type recordingFSM struct {
	adapter *fsm.Adapter
	history *history.Recorder // nil if it is turned off
	replica *Replica
}

func (f recordingFSM) Apply(l *raft.Log) any {
	r := f.replica.Raft()
	inCurrentTerm := r != nil && r.CurrentTerm() == l.Term
	e := history.Entry{Index: l.Index, Appended: l.AppendedAt, Current: inCurrentTerm}

	res := f.applyAndRecord(l, e)
	if res.Err == nil && !res.Stale {
		f.replica.outages.Observe(e, res.Clock, f.adapter.Table.Len() > 0)
	}
	if f.replica.onEntry != nil {
		f.replica.onEntry(l.AppendedAt)
	}
	return res
}

func (f recordingFSM) applyAndRecord(l *raft.Log, e history.Entry) fsm.Result {
	apply := func() fsm.Result { return f.adapter.Apply(l).(fsm.Result) }
	if f.history == nil {
		return apply()
	}
	return f.history.Apply(e, apply)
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
	if err == nil && f.history != nil {
		f.history.Checkpoint()
	}
	return snap, err
}

func (f recordingFSM) Restore(r io.ReadCloser) error {
	err := f.adapter.Restore(r)
	if err == nil && f.history != nil {
		f.history.Restored()
	}
	return err
}

// noteRestored is called after a snapshot has replaced the lock table. A snapshot from the leader copies any damage of the
// leader's table, so an operator must be able to find it in the log.
func (rp *Replica) noteRestored(meta *raft.SnapshotMeta) {
	if rp.Raft() != nil { // a starting node restores its own snapshot before Publish
		rp.log.Info("installed the leader's snapshot", "index", meta.Index)
	}
	rp.resumeOutages(meta)
}

// resumeOutages lets the outage detector go on from a restored snapshot. A snapshot has no wall time, so the detector is
// given its last entry. Otherwise it would miss a restart of all nodes that directly follows their snapshots.
func (rp *Replica) resumeOutages(meta *raft.SnapshotMeta) {
	rp.outages.Reset()
	if appended, known := rp.store.LastAppendOf(meta); known {
		rp.outages.Observe(history.Entry{Index: meta.Index, Appended: appended}, rp.table.Clock(), rp.table.Len() > 0)
	}
}
