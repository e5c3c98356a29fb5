package replica

import (
	"io"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/transport"
)

// placeholderTerm is the term of the entry that the log store returns for one that a snapshot has replaced.
const placeholderTerm = 0

// localLog implements transport.LocalLog.
type localLog struct {
	rp        *Replica
	raftBatch int
	maxBatch  uint64
}

// NewLocalLog returns a replica's log as its transport needs it. raftBatch is raft's MaxAppendEntries, and maxBatch the
// most entries in a batch that was extended.
func NewLocalLog(rp *Replica, raftBatch int, maxBatch uint64) transport.LocalLog {
	return &localLog{rp: rp, raftBatch: raftBatch, maxBatch: maxBatch}
}

func (l *localLog) SnapshotIndex() uint64 { return l.rp.store.SnapshotIndex() }

// HasEntry implements transport.LocalLog. It reads the log before the applied index. An entry is compacted only after
// it was applied, so in this order one of the two shows it.
func (l *localLog) HasEntry(index, term uint64) bool {
	var entry raft.Log
	inLog := l.rp.store.Log.GetLog(index, &entry) == nil && entry.Term == term
	return inLog || index <= l.rp.Raft().AppliedIndex()
}

// ExtendBatch implements transport.LocalLog. Raft ends a batch after MaxAppendEntries, however small the entries are.
// ExtendBatch appends further ones until the data of the whole batch exceeds budget, in bytes.
func (l *localLog) ExtendBatch(batch []*raft.Log, budget int) []*raft.Log {
	r := l.rp.Raft()
	last := batch[len(batch)-1].Index
	if r == nil || len(batch) < l.raftBatch {
		return batch
	}

	for _, entry := range batch {
		budget -= len(entry.Data)
	}

	end := min(r.LastIndex(), batch[0].Index+l.maxBatch-1)
	for index := last + 1; index <= end && budget >= 0; index++ {
		entry := new(raft.Log)
		if l.rp.store.Log.GetLog(index, entry) != nil || entry.Term == placeholderTerm {
			break // compacted, or replaced by a snapshot
		}
		batch = append(batch, entry)
		budget -= len(entry.Data)
	}
	return batch
}

func (l *localLog) WaitDurable(index uint64, stop <-chan struct{}) error {
	return l.rp.store.WaitDurable(index, stop)
}

func (l *localLog) WithoutOwnSnapshot(stop <-chan struct{}, f func()) {
	l.rp.applier.withoutOwnSnapshot(stop, f)
}

func (l *localLog) TrackReceive(r io.Reader) io.Reader { return l.rp.store.TrackReceive(r) }

func (l *localLog) CheckConfiguration() { l.rp.Divergence().checkOwnConfiguration() }
