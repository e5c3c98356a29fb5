package cluster

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// The values of Config.LogStore. Raft's term and vote are in raft.db in either case.
const (
	LogStoreBolt = storage.LogStoreBolt // the log is in raft.db: two fsyncs per append
	LogStoreWAL  = storage.LogStoreWAL  // the log is in segment files: one fsync per append
)

type (
	// Stopped is a data directory opened offline and read-only. See [OpenStopped].
	Stopped = storage.Stopped
	// StoredSnapshot is one snapshot of the lock table in a data directory.
	StoredSnapshot = storage.StoredSnapshot
	// Record is one decoded log entry, as Stopped.Records yields it.
	Record = storage.Record
	// Operation is one operation of a Record.
	Operation = storage.Operation
	// Recovered is the result of [Recover].
	Recovered = storage.Recovered
	// Migration is the result of [MigrateLog].
	Migration = storage.Migration
)

// OpenStopped opens the data directory of a node that is not running. It changes no file, so dir may be a
// copy on a read-only disk. It fails if the node is running or dir is not a data directory. Corruption is
// not an error: it is reported in the result's Problems and Snapshots, unless it affects only writes.
func OpenStopped(dir string) (*Stopped, error) { return storage.OpenStopped(dir) }

// Recover forces a new single-node cluster from the data directory of the last surviving node. The new
// directory has every lock and token that the node knew. Every lease restarts in full, because a lost node
// may have known of a later renewal. oldDir is only read, and newDir appears once it is complete. An empty
// peerAddr keeps the node's address. The new cluster grants nothing for as long as pause returns, which is at most
// fsm.MaxPause. That replaces any pause in the old directory.
//
// The new directory is a different server and its cluster gets a new ID. If the lost nodes return with
// their disks, they and the new cluster reject each other, and the one that is not serving yet gives way.
func Recover(oldDir, newDir, peerAddr string, pause func(Recovered) time.Duration) (rec Recovered, err error) {
	return storage.Recover(oldDir, newDir, peerAddr, pause)
}

// PreviewRecovery returns what [Recover] would find in a data directory, and writes nothing.
func PreviewRecovery(dir string) (Recovered, error) { return storage.PreviewRecovery(dir) }

// MigrateLog moves the log of a stopped node to another log store, LogStoreBolt or LogStoreWAL. It verifies
// every copied entry and then switches atomically. An interrupted migration either changes nothing or leaves
// an old copy, which the next start or migration deletes. MigrateLog fails if dataDir is in use, corrupt,
// owned by another user or not a data directory.
func MigrateLog(ctx context.Context, dataDir, to string) (Migration, error) {
	return storage.MigrateLog(ctx, dataDir, to)
}
