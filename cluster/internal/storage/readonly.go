package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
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

// Stopped is the data directory of a node that does not run, open for reading. Nothing
// in it is changed, so it may be a copy on a disk that cannot be written.
type Stopped struct {
	Dir                    string
	NodeID, Incarnation    string
	ClusterName, ClusterID string
	LogStore               string
	Term                   uint64
	First, Last            uint64           // log entries; 0 = none
	Snapshots              []StoredSnapshot // the oldest first
	// Problems is what is missing or damaged, but for snapshots. The rest can be read all the same.
	Problems []error

	s *Store
}

// StoredSnapshot is one snapshot of the table in a data directory.
type StoredSnapshot struct {
	ID          string
	Index, Term uint64
	Members     []string // node.incarnation@host:port
	Problem     error    // why it cannot be used; nil if it can
	table       *fsm.Table
}

// Table is the lock table of the snapshot; nil if there is a Problem.
func (s *StoredSnapshot) Table() *fsm.Table { return s.table }

// OpenStopped opens the data directory of a node that does not run. It fails if the
// node runs, or if the directory is none of a node; damage is in Problems and Snapshots.
func OpenStopped(dir string) (*Stopped, error) {
	if _, err := os.Stat(filepath.Join(dir, boltName)); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s is no data directory of a node: it has no %s", dir, boltName)
		}
		return nil, err
	}
	lock, err := lockDirAsIs(dir)
	if err != nil {
		return nil, err
	}
	d := &Stopped{Dir: dir, s: &Store{dir: dir, lock: lock, guard: &guard{timeout: time.Minute, fail: func(error) {}}}}
	d.problem(d.readIdentity())
	if err := d.s.guard.call(opOpenLog, d.openState); err != nil {
		d.problem(err)
	}
	d.readSnapshots()
	return d, nil
}

func (d *Stopped) problem(err error) {
	if err != nil {
		d.Problems = append(d.Problems, err)
	}
}

// Close lets go of the files.
func (d *Stopped) Close() error { return d.s.Close() }

func (d *Stopped) readIdentity() error {
	path := filepath.Join(d.Dir, IdentityFile)
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	doc, _, _, err := decodeIdentity(raw)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	d.NodeID, d.Incarnation, d.ClusterName, d.ClusterID = doc.NodeID, doc.Incarnation, doc.ClusterName, doc.ClusterID
	return nil
}

func (d *Stopped) openState() (err error) {
	path := filepath.Join(d.Dir, boltName)
	if err := checkBolt(path, "logs", "conf"); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	options := boltOptions()
	options.ReadOnly = true
	if d.s.bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: options}); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	d.s.sealed = &sealedStore{kv: d.s.bolt, log: d.s.bolt}
	if d.LogStore, err = d.s.recordedLogStore(); err != nil {
		return err
	}
	if d.LogStore == LogStoreWAL {
		if d.s.wal, err = readWAL(filepath.Join(d.Dir, walName)); err != nil {
			d.s.sealed.log = nil
			return fmt.Errorf("the log in %s: %w", filepath.Join(d.Dir, walName), err)
		}
		d.s.sealed.log = d.s.wal
	}
	if d.Term, err = d.s.sealed.uint64OrZero(keyCurrentTerm); err != nil {
		return err
	}
	if d.First, err = d.s.sealed.FirstIndex(); err != nil {
		return err
	}
	if d.Last, err = d.s.sealed.LastIndex(); err != nil {
		return err
	}
	return d.checkMark()
}

// checkMark compares the store with its mark, if there is one.
func (d *Stopped) checkMark() error {
	raw, err := os.ReadFile(filepath.Join(d.Dir, markName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	m := new(mark)
	if err == nil {
		err = m.decode(raw)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", markName, err)
	}
	_, err = m.check(d.s.sealed)
	return err
}

func (d *Stopped) readSnapshots() {
	base := filepath.Join(d.Dir, SnapshotsDir)
	entries, err := os.ReadDir(base)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.problem(err)
	}
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), TmpSuffix) || !snapshotRule.MatchString(e.Name()) {
			continue
		}
		snap, err := readSnapshot(filepath.Join(base, e.Name()))
		if err != nil {
			snap.Problem = fmt.Errorf("snapshot %s: %w", e.Name(), err)
		}
		d.Snapshots = append(d.Snapshots, snap)
	}
	slices.SortFunc(d.Snapshots, func(a, b StoredSnapshot) int { return CompareSnapshots(a.ID, b.ID) })
}

func readSnapshot(dir string) (s StoredSnapshot, err error) {
	s.ID = filepath.Base(dir)
	name := snapshotName(s.ID)
	s.Term, s.Index = name[0], name[1] // all that is known where the rest is damaged
	raw, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return s, err
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(raw, &meta); err != nil {
		return s, err
	}
	s.Index, s.Term, s.Members = meta.Index, meta.Term, memberAddrs(meta.Configuration)
	f, err := os.Open(filepath.Join(dir, "state.bin"))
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

// noVote follows the address of a member without a vote.
const noVote = " (no vote)"

func memberAddrs(c raft.Configuration) (list []string) {
	for _, s := range c.Servers {
		text := string(s.Address)
		if s.Suffrage != raft.Voter {
			text += noVote
		}
		list = append(list, text)
	}
	return list
}

// entry reads one entry of the log.
func (d *Stopped) entry(index uint64) (l raft.Log, err error) {
	err = d.s.guard.call(OpReadEntry, func() error { return d.s.sealed.GetLog(index, &l) })
	return l, err
}

// readWAL opens segment files without changing any. The library repairs a log as it opens it;
// here the repair is made in memory and forgotten.
func readWAL(dir string) (*wal.WAL, error) {
	meta := filepath.Join(dir, metadb.FileName)
	if err := checkBolt(meta, metadb.MetaBucket); err != nil {
		return nil, fmt.Errorf("%s: %w", metadb.FileName, err)
	}
	return wal.Open(dir, wal.WithSegmentSize(SegmentSize), wal.WithLogger(hclog.NewNullLogger()),
		wal.WithMetaStore(readMeta{}), wal.WithSegmentFiler(segment.NewFiler(dir, readFS{walfs.New()})))
}

type readFS struct{ *walfs.FS }

func (readFS) Create(string, string, uint64) (types.WritableFile, error) { return os.Open(os.DevNull) }
func (readFS) Delete(string, string) error                               { return nil }
func (readFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	return os.Open(filepath.Join(dir, name))
}

type readMeta struct{}

func (readMeta) Load(dir string) (state types.PersistentState, err error) {
	db, err := bbolt.Open(filepath.Join(dir, metadb.FileName), 0o600, &bbolt.Options{ReadOnly: true, Timeout: openTimeout})
	if err != nil {
		return state, err
	}
	defer db.Close()
	return state, db.View(func(tx *bbolt.Tx) error {
		raw := tx.Bucket([]byte(metadb.MetaBucket)).Get([]byte(metadb.MetaKey))
		if raw == nil {
			return nil // a log that was never written to
		}
		return json.Unmarshal(raw, &state)
	})
}
func (readMeta) CommitState(types.PersistentState) error { return nil }
func (readMeta) GetStable([]byte) ([]byte, error)        { return nil, nil }
func (readMeta) SetStable([]byte, []byte) error          { return errors.ErrUnsupported }
func (readMeta) Close() error                            { return nil }
