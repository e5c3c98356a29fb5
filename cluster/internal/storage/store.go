package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
)

const (
	boltName          = "raft.db"
	SnapshotsDir      = "snapshots"
	RetainedSnapshots = 2
	logCacheSize      = 128 // entries kept in memory, of up to 128 KiB each: a follower further behind is served from the files
	TmpSuffix         = ".tmp"
	openTimeout       = time.Second
)

// raft's own keys in the stable store, needed to see an interrupted bootstrap.
var keyCurrentTerm, keyLastVoteTerm = []byte("CurrentTerm"), []byte("LastVoteTerm")

// stableKeys lists every key of the stable store. A copy of the bbolt file keeps only these.
var stableKeys = [][]byte{keyCurrentTerm, keyLastVoteTerm, keyLastVoteCand, keyLogStore}

// Options are the settings of [Open].
type Options struct {
	Dir                 string // created if it is missing
	NodeID, ClusterName string // recorded in a new directory; an existing one must match
	LogStore            string // of a new directory; an existing one keeps its own
	Retention           Retention

	// Timeout is how long a storage call may take before the store fails.
	Timeout time.Duration
	// OnFail is called once, with the first storage fault. It must not block.
	OnFail func(error)
	// NeedsFollowers reports whether the node leads and cannot commit without another voter. Appends then
	// return before their fsync, and the caller must use [Store.WaitDurable]. nil means never.
	NeedsFollowers func() bool
	// IsCandidate reports whether raft is in the candidate state, in which snapshots are refused.
	// nil means never.
	IsCandidate func() bool

	Hook   Hook         // nil outside tests
	Logger *slog.Logger // nil discards
}

// Store is an open data directory. It holds the directory's lock until it is closed.
type Store struct {
	// Log, Stable and Snapshots are the stores for raft.NewRaft.
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Identity  *Identity

	retention Retention

	dir    string
	lock   *dirLock
	bolt   *raftboltdb.BoltStore
	wal    *wal.WAL // nil where the log is in bolt
	mark   *mark
	sealed *sealedStore // what is below the following
	guard  *guard

	boltLog *boltLog    // takes over bolt if the log is in there; otherwise nil
	metered *meteredLog // between sealed and the log store

	early    earlyLog
	replaced replacedLog // around early
}

// Open locks the data directory, checks it and opens it. It creates a missing directory with a new
// identity. Each error is one line and names the file.
func Open(o Options) (*Store, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnFail == nil {
		o.OnFail = func(error) {}
	}
	if o.NeedsFollowers == nil {
		o.NeedsFollowers = func() bool { return false }
	}
	if err := makeDataDir(o.Dir); err != nil {
		return nil, err
	}
	lock, err := lockDir(o.Dir, openTimeout)
	if err != nil {
		return nil, err
	}
	s := &Store{dir: o.Dir, retention: o.Retention, lock: lock, guard: &guard{timeout: o.Timeout, fail: o.OnFail, hook: o.Hook}}
	if s.Identity, err = s.open(&o, logging.NewRaftLogger(o.Logger), o.Logger); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Store) open(cfg *Options, lg hclog.Logger, log *slog.Logger) (*Identity, error) {
	id, err := loadIdentity(cfg)
	exists := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := sweepTmp(cfg.Dir, log); err != nil {
		return nil, err
	}
	if err := s.openState(cfg.LogStore, exists, lg); err != nil {
		return nil, err
	}
	if inWAL := s.wal != nil; inWAL != (cfg.LogStore == LogStoreWAL) {
		log.Info("the data directory keeps its log where it was; to convert it, stop the node and run: holdfast migrate-log --to " + cfg.LogStore + " " + cfg.Dir)
	}
	first, err1 := s.sealed.FirstIndex()
	last, err2 := s.sealed.LastIndex()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	if s.wal == nil {
		s.boltLog = &boltLog{db: s.bolt}
		s.sealed.kv, s.sealed.log = s.boltLog, s.boltLog
	}
	s.metered = newMeteredLog(s.sealed.log, first, last, cfg.Retention.SnapshotBytes/checksPerThreshold, s.guard.starting.Load)
	s.sealed.log = s.metered
	if err := checkSnapshots(cfg.Dir, first, last, log); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(cfg.Dir, RetainedSnapshots, lg)
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", cfg.Dir, err)
	}
	if err := s.dropReplaced(files); err != nil {
		return nil, fmt.Errorf("delete the log in %s, which a snapshot has replaced: %w", cfg.Dir, err)
	}
	g := s.guard
	s.Snapshots = &guardedSnaps{g: g, s: files, isCandidate: cfg.IsCandidate, passed: new(sync.Map)}
	s.Stable = guardedStable{g: g, s: s.sealed}
	s.early.guardedLog, s.early.others = guardedLog{g: g, s: s.sealed}, cfg.NeedsFollowers
	s.replaced.earlyLog = &s.early
	if s.Log, err = raft.NewLogCache(logCacheSize, trailingLog{&s.replaced, s}); err != nil {
		return nil, err
	}
	if exists {
		return id, nil
	}
	// An empty store without an identity is a creation that was cut short. One
	// with state had its identity taken away, and with it the proof of who voted.
	has, err := s.HasState()
	if err != nil {
		return nil, err
	}
	if has {
		return nil, fmt.Errorf("data directory %s has state but no %s: restore that file, or remove the whole directory and let the node rejoin", cfg.Dir, IdentityFile)
	}
	if id, err = createIdentity(cfg); err != nil {
		return nil, fmt.Errorf("create the node's identity: %w", err)
	}
	return id, nil
}

// openState opens the bolt file, the log and the mark, and compares them.
func (s *Store) openState(logStore string, exists bool, lg hclog.Logger) (err error) {
	if !exists {
		if err := s.newBolt(logStore); err != nil {
			return err
		}
	}
	if err := s.openBolt(); err != nil {
		return err
	}
	if err := s.openMarked(); err != nil {
		return err
	}
	err = s.guard.call(opOpenLog, func() error { return s.openLog(exists, lg) })
	if err != nil {
		return err
	}
	more := false
	err = s.guard.call(opCheckWatermark, func() (err error) { more, err = s.mark.check(s.sealed); return err })
	if err != nil {
		return damaged(s.dir, err)
	}
	if more {
		if err := s.guard.call(opResync, s.rewriteUnsynced); err != nil {
			return fmt.Errorf("write the data directory %s anew: %w", s.dir, err)
		}
	}
	return nil
}

func (s *Store) openMarked() (err error) {
	if s.mark, err = openMark(s.dir); err != nil {
		return err
	}
	s.sealed = &sealedStore{kv: s.bolt, log: s.bolt, mark: s.mark}
	return nil
}

// newBolt makes the bolt file of a new directory, with a word on where the log will be. It
// leaves the one of an earlier start that was cut short.
func (s *Store) newBolt(logStore string) error {
	path := filepath.Join(s.dir, boltName)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createBolt(path, map[string][]byte{string(keyLogStore): []byte(logStore)}); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return nil
}

func (s *Store) openBolt() (err error) {
	path := filepath.Join(s.dir, boltName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return damaged(path, errors.New("it is missing"))
	} else if err != nil {
		return err
	}
	if err := checkBolt(path, "logs", "conf"); err != nil {
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%s: %w", path, err)
		}
		return damaged(path, err)
	}
	err = s.guard.call(opOpenBolt, func() (err error) {
		s.bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
		return err
	})
	switch {
	case errors.Is(err, berrors.ErrTimeout):
		return inUse(s.dir)
	case err != nil:
		return damaged(path, err)
	}
	return nil
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: openTimeout}
}

// errNewer tells what is unknown from what is damaged: who deleted it after going back to
// an older version would lose what the node has acknowledged.
var errNewer = errors.New("it was written by a newer holdfast: start that version on this node; no data is corrupt")

// damaged names the one safe way out: a directory from a copy lacks what the node has
// acknowledged since, and the node would vote as if that had never been.
func damaged(path string, why error) error {
	if errors.Is(why, errNewer) {
		return fmt.Errorf("%s cannot be read: %w", path, why)
	}
	if refusedBySystem(why) {
		return fmt.Errorf("%s cannot be used: %w; make room or mend the disk, and start the node again; delete nothing", path, why)
	}
	return fmt.Errorf("%s is damaged: %w; remove the whole data directory and let the node rejoin the cluster, or if it was alone restore a backup, and put no older copy in its place", path, why)
}

// refusedBySystem tells a disk that is full or fails from content that is not what it should be.
func refusedBySystem(err error) bool {
	errno := syscall.Errno(0)
	return errors.As(err, &errno) && errno != syscall.ENOENT
}

func inUse(dir string) error {
	return fmt.Errorf("data directory %s is in use by another process: stop it or name another directory", dir)
}

// createBolt makes the file aside, with these values in it, and renames it, so that it is
// whole whenever it has its name.
func createBolt(path string, values map[string][]byte) error {
	tmp := path + TmpSuffix
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b, err := raftboltdb.New(raftboltdb.Options{Path: tmp, BoltOptions: boltOptions()})
	if err != nil {
		return err
	}
	s := sealedStore{kv: b}
	for k, v := range values {
		err = errors.Join(err, s.Set([]byte(k), v))
	}
	if err := errors.Join(err, b.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return syncDir(filepath.Dir(path))
}

// sweepTmp removes what a crash left half-written, and nothing else that ends in .tmp: the
// directory may have been named by mistake. It is locked.
func sweepTmp(dir string, log *slog.Logger) error {
	var left []string
	for _, name := range []string{IdentityFile, boltName, walName} {
		left = append(left, filepath.Join(dir, name+TmpSuffix))
	}
	snaps, err := os.ReadDir(filepath.Join(dir, SnapshotsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range snaps {
		if strings.HasSuffix(e.Name(), TmpSuffix) && snapshotRule.MatchString(e.Name()) {
			left = append(left, filepath.Join(dir, SnapshotsDir, e.Name()))
		}
	}
	for _, path := range left {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		log.Info("removing a leftover of an interrupted write", "path", path)
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

// snapshotRule is how raft names them, also while it writes one: term, index, milliseconds since 1970. A
// date is none.
var snapshotRule = regexp.MustCompile(`^\d+-\d+-\d{5,}(\.tmp)?$`)

// HasState says whether this server ever took part in a cluster: any log entry,
// snapshot, vote or term. A bootstrap that was cut short between the term and
// the first entry is undone: only this node's own bootstrap sets term 1, an
// elected leader's first term is 2.
func (s *Store) HasState() (bool, error) {
	last, err := s.Log.LastIndex()
	if err != nil {
		return false, err
	}
	snaps, err := s.Snapshots.List()
	if err != nil {
		return false, err
	}
	if last > 0 || len(snaps) > 0 {
		return true, nil
	}
	term, err := s.sealed.uint64OrZero(keyCurrentTerm)
	if err != nil {
		return false, err
	}
	vote, err := s.sealed.uint64OrZero(keyLastVoteTerm)
	if err != nil {
		return false, err
	}
	if term == 1 && vote == 0 {
		if err := s.mark.forgetTerm(); err != nil {
			return false, err
		}
		return false, s.Stable.SetUint64(keyCurrentTerm, 0)
	}
	return term > 0 || vote > 0, nil
}

// Shutdown closes the store, waiting no longer than ctx: a call that hangs in the
// kernel holds the store for ever.
func (s *Store) Shutdown(ctx context.Context) error {
	s.guard.closed.Store(true)
	done := make(chan error, 1)
	go func() { done <- s.Close() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("close the store: %w", ctx.Err())
	}
}

// Close closes the files and releases the directory. Use Shutdown once raft has been started.
func (s *Store) Close() error {
	var errs []error
	if s.wal != nil {
		errs = append(errs, s.wal.Close())
	}
	if s.boltLog != nil {
		db, _ := s.boltLog.current()
		errs = append(errs, db.Close())
	} else if s.bolt != nil {
		errs = append(errs, s.bolt.Close())
	}
	if s.mark != nil {
		errs = append(errs, s.mark.close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.release())
	}
	return errors.Join(errs...)
}

// WriteFile durably replaces a file in the data directory. An error does not fail the store.
func (s *Store) WriteFile(name string, data []byte) error {
	return s.guard.call(Op("write "+name), func() error { return writeFileAtomic(filepath.Join(s.dir, name), data) })
}
