package cluster

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/origin"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// Rebuild writes a backup as the new data directory of a single-node cluster. It uses DataDir, NodeID, AdvertisePeerAddr
// and LogStore of cfg. The cluster starts with the pause, unless that is 0.
func Rebuild(cfg Config, m backup.Manifest, saved *fsm.Table, pause time.Duration) error {
	table, err := restoreOffline(m, saved, pause)
	if err != nil {
		return err
	}
	return storage.NewCluster{
		Node:     storage.Options{Dir: cfg.DataDir, NodeID: cfg.NodeID, ClusterName: m.Cluster, LogStore: cfg.LogStore},
		PeerAddr: cfg.AdvertisePeerAddr,
		Table:    table,
		Index:    table.AppliedIndex(),
		Term:     1,
		Ancestor: origin.Cluster{ID: m.ClusterID, Origin: m.Origin},
	}.Create()
}

// NoBackup returns the arguments of [Rebuild] for a cluster that has no backup. They record an unknown origin, not that of
// a cluster that was formed empty: the new cluster replaces the lost one, whose nodes must give way if they return.
func NoBackup(name string) (backup.Manifest, *fsm.Table) {
	return backup.Manifest{Cluster: name, Taken: wallClock()}, seeded.NewTable()
}

// restoreOffline applies the entries of [Node.Restore] to an empty table. The result has no cluster ID, which its first
// leader chooses.
func restoreOffline(m backup.Manifest, saved *fsm.Table, pause time.Duration) (*fsm.Table, error) {
	grants, err := grantsByToken(saved)
	if err != nil {
		return nil, err
	}

	table := seeded.NewTable()
	var failures error
	apply := func(entry fsm.Entry) {
		data, err := fsm.AppendEntry(nil, &entry)
		if err == nil {
			err = table.Apply(table.AppliedIndex()+1, data).Err
		}
		failures = errors.Join(failures, err)
	}
	applyOp := func(op fsm.Op) { apply(fsm.Entry{Epoch: table.Epoch(), Ops: []fsm.Op{op}}) }
	takeover := &fsm.Takeover{NodeID: saved.Leader().NodeID}
	applyOp(fsm.Op{Kind: fsm.KindTakeover, Takeover: takeover})

	// The pause of a later recovery depends on the longest lease, which no saved grant need have. Only a grant records one.
	const key = "longest lease"
	applyOp(fsm.Op{Kind: fsm.KindGrant, Key: key, Lease: saved.LongestLease()})
	applyOp(fsm.Op{Kind: fsm.KindRelease, Key: key, Token: table.LastToken()})

	// No client has seen that grant's token, so the saved grants can keep theirs.
	req := newRestoreRequest(m, saved, len(grants), table.LastToken())
	for len(grants) > 0 {
		batch := grants[:stageBatchLen(grants)]
		grants = grants[len(batch):]
		apply(stageEntry(table.Epoch(), 0, batch))
	}
	req.applyTo(takeover)
	applyOp(fsm.Op{Kind: fsm.KindTakeover, Takeover: takeover})
	if pause > 0 {
		applyOp(fsm.Op{Kind: fsm.KindPause, Delay: pause})
	}

	if failures == nil && uint64(table.Len()) != req.staged {
		return nil, fmt.Errorf("restore the backup: only %d of its %d locks can be held together", table.Len(), req.staged)
	}
	return table, failures
}
