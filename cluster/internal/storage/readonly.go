package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// Stopped is the data directory of a node that is not running, opened read-only. No file is changed, so it
// may be a copy on a read-only disk.
type Stopped struct {
	Dir                    string
	NodeID, Incarnation    string
	ClusterName, ClusterID string
	LogStore               string
	Term                   uint64
	First, Last            uint64           // log indexes; 0 = the log is empty
	Snapshots              []StoredSnapshot // the oldest first
	// Problems lists what is missing or unreadable, except for snapshots. The rest can still be read.
	Problems []error

	store *Store
}

// StoredSnapshot is one snapshot of the table in a data directory.
type StoredSnapshot struct {
	ID          string
	Index, Term uint64
	Members     []string // node.incarnation@host:port
	Problem     error    // why it cannot be used; nil if it can
	table       *fsm.Table
}

// Table returns the snapshot's lock table, or nil if Problem is set.
func (s *StoredSnapshot) Table() *fsm.Table { return s.table }

// OpenStopped opens a data directory read-only. It fails if the node is running or dir is not a data
// directory. Corruption that affects reads is reported in Problems and Snapshots instead.
func OpenStopped(dir string) (*Stopped, error) {
	if _, err := os.Stat(filepath.Join(dir, boltName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s is not a data directory: it has no %s", dir, boltName)
		}
		return nil, err
	}

	lock, err := lockDirReadOnly(dir)
	if err != nil {
		return nil, err
	}

	guard := &failStop{timeout: time.Minute, onFail: func(error) {}}
	d := &Stopped{Dir: dir, store: &Store{dir: dir, lock: lock, guard: guard}}
	d.addProblem(d.readIdentity())
	if err := d.store.guard.try(opOpenLog, d.openState); err != nil {
		d.addProblem(err)
	}
	d.readSnapshots()
	return d, nil
}

// addProblem appends err to Problems, unless it is nil.
func (d *Stopped) addProblem(err error) {
	if err != nil {
		d.Problems = append(d.Problems, err)
	}
}

// Close closes the files and releases the directory.
func (d *Stopped) Close() error { return d.store.Close() }

func (d *Stopped) readIdentity() error {
	path := filepath.Join(d.Dir, IdentityFile)
	raw, err := readSmallFile(path)
	if err != nil {
		return err
	}
	doc, _, _, err := decodeIdentity(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	d.NodeID = doc.NodeID
	d.Incarnation = doc.Incarnation
	d.ClusterName = doc.ClusterName
	d.ClusterID = doc.ClusterID
	return nil
}

// openState opens raft.db and the log, and reads the term and the log's bounds.
func (d *Stopped) openState() (err error) {
	path := filepath.Join(d.Dir, boltName)
	if err := verifyBolt(path, forReading, logsBucket, stableBucket); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	options := boltOptions()
	options.ReadOnly = true
	if d.store.bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options}); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	d.store.checksummed = &checksumStore{kv: d.store.bolt, log: d.store.bolt}

	if d.LogStore, err = d.store.recordedLogStore(); err != nil {
		return err
	}
	if d.LogStore == LogStoreWAL {
		log, err := openWALReadOnly(filepath.Join(d.Dir, walName))
		if err != nil {
			d.store.checksummed.log = nil // raft.db does not hold the log, so nothing may read it there
			return fmt.Errorf("open the log in %s: %w", filepath.Join(d.Dir, walName), err)
		}
		d.store.wal = &walLog{WAL: log}
		d.store.checksummed.log = log
	}

	if d.Term, err = d.store.checksummed.uint64OrZero(keyCurrentTerm); err != nil {
		return err
	}
	if d.First, err = d.store.checksummed.FirstIndex(); err != nil {
		return err
	}
	if d.Last, err = d.store.checksummed.LastIndex(); err != nil {
		return err
	}
	return d.checkWatermark()
}

// checkWatermark compares the store with its watermark, if it has one.
func (d *Stopped) checkWatermark() error {
	raw, err := os.ReadFile(filepath.Join(d.Dir, watermarkName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	m := &watermark{dir: d.Dir}
	if err == nil {
		err = m.decode(raw)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", watermarkName, err)
	}

	_, err = m.check(d.store.checksummed)
	return err
}

func (d *Stopped) readSnapshots() {
	paths, err := snapshotPaths(d.Dir)
	d.addProblem(err)
	for _, path := range paths {
		snap, err := readSnapshot(path)
		if err != nil {
			snap.Problem = fmt.Errorf("snapshot %s: %w", snap.ID, err)
		}
		d.Snapshots = append(d.Snapshots, snap)
	}
}

// readSnapshot reads and verifies the snapshot in dir. Its ID, term and index come from the directory's name, so they
// are set even with an error.
func readSnapshot(dir string) (s StoredSnapshot, err error) {
	s.ID = filepath.Base(dir)
	s.Term, s.Index, _ = parseSnapshotName(s.ID)

	meta, err := readSnapshotMeta(dir)
	if err != nil {
		return s, err
	}
	s.Members = memberAddrs(meta.Configuration)

	f, err := os.Open(filepath.Join(dir, snapshotDataName))
	if err != nil {
		return s, err
	}
	defer f.Close()
	table := seeded.NewTable()
	if err := table.Restore(f); err != nil {
		return s, err
	}
	s.table = table
	return s, nil
}

// nonVoterSuffix follows the address of a non-voter in a list of members.
const nonVoterSuffix = " (no vote)"

func memberAddrs(c raft.Configuration) (list []string) {
	for _, s := range c.Servers {
		text := string(s.Address)
		if s.Suffrage != raft.Voter {
			text += nonVoterSuffix
		}
		list = append(list, text)
	}
	return list
}

// entry reads one entry of the log.
func (d *Stopped) entry(index uint64) (l raft.Log, err error) {
	err = d.store.guard.try(OpReadEntry, func() error { return d.store.checksummed.GetLog(index, &l) })
	return l, err
}

// openWALReadOnly opens the segments without changing them. raft-wal repairs a log as it opens it, so it is
// given files that it cannot write, and the repair exists only in memory.
func openWALReadOnly(dir string) (*wal.WAL, error) {
	meta := filepath.Join(dir, metadb.FileName)
	if err := verifyBolt(meta, forReading, metadb.MetaBucket); err != nil {
		return nil, fmt.Errorf("%s: %w", metadb.FileName, err)
	}
	return wal.Open(dir, wal.WithSegmentSize(SegmentSize), wal.WithLogger(hclog.NewNullLogger()),
		wal.WithMetaStore(readOnlyMeta{}), wal.WithSegmentFiler(segment.NewFiler(dir, readOnlyFS{walfs.New()})))
}

// readOnlyFS gives raft-wal only descriptors that are open for reading, and ignores its deletions.
type readOnlyFS struct{ *walfs.FS }

func (readOnlyFS) Create(string, string, uint64) (types.WritableFile, error) {
	return os.Open(os.DevNull)
}
func (readOnlyFS) Delete(string, string) error { return nil }
func (readOnlyFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

// readOnlyMeta reads raft-wal's segment list, and discards changes to it.
type readOnlyMeta struct{}

func (readOnlyMeta) Load(dir string) (state types.PersistentState, err error) {
	db, err := bbolt.Open(filepath.Join(dir, metadb.FileName), 0o600, &bbolt.Options{ReadOnly: true, Timeout: openTimeout})
	if err != nil {
		return state, err
	}
	defer db.Close()

	err = db.View(func(tx *bbolt.Tx) error {
		raw := tx.Bucket([]byte(metadb.MetaBucket)).Get([]byte(metadb.MetaKey))
		if raw == nil {
			return nil // a log that was never written to
		}
		return json.Unmarshal(raw, &state)
	})
	return state, err
}

func (readOnlyMeta) CommitState(types.PersistentState) error { return nil }
func (readOnlyMeta) GetStable([]byte) ([]byte, error)        { return nil, nil }
func (readOnlyMeta) SetStable([]byte, []byte) error          { return errors.ErrUnsupported }
func (readOnlyMeta) Close() error                            { return nil }
