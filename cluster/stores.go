package cluster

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
)

const (
	boltName      = "raft.db"
	snapshotsName = "snapshots"
	snapRetain    = 2
	logCacheSize  = InFlight // entries kept in memory, of up to 128 KiB each: a follower further behind is served from the files
	tmpSuffix     = ".tmp"
	openTimeout   = time.Second
)

// raft's own keys in the stable store, needed to see an interrupted bootstrap.
var keyCurrentTerm, keyLastVoteTerm = []byte("CurrentTerm"), []byte("LastVoteTerm")

// stableKeys lists every key of the stable store. A copy of the bbolt file keeps only these.
var stableKeys = [][]byte{keyCurrentTerm, keyLastVoteTerm, keyLastVoteCand, keyLogStore}

// stores is everything a node has on disk, under one lock and one guard.
type stores struct {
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
	replaced replacedLog   // around early
	logs     raft.LogStore // a cache around replaced
	stable   raft.StableStore
	snaps    *guardedSnaps
}

// openStores locks the data directory, checks it and opens it, creating it with a
// new identity if it is not there. The errors are one line each and name the file.
func openStores(cfg *Config, g *guard, lg hclog.Logger, log *slog.Logger) (s *stores, id *identity, err error) {
	if err := makeDataDir(cfg.DataDir); err != nil {
		return nil, nil, err
	}
	lock, err := lockDir(cfg.DataDir, openTimeout)
	if err != nil {
		return nil, nil, err
	}
	s = &stores{dir: cfg.DataDir, lock: lock, guard: g}
	if id, err = s.open(cfg, lg, log); err != nil {
		_ = s.closeNow()
		return nil, nil, err
	}
	return s, id, nil
}

func (s *stores) open(cfg *Config, lg hclog.Logger, log *slog.Logger) (*identity, error) {
	id, err := loadIdentity(cfg)
	exists := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := sweepTmp(cfg.DataDir, log); err != nil {
		return nil, err
	}
	if err := s.openState(cfg.LogStore, exists, lg); err != nil {
		return nil, err
	}
	if inWAL := s.wal != nil; inWAL != (cfg.LogStore == LogStoreWAL) {
		log.Info("the data directory keeps its log where it was; to convert it, stop the node and run: holdfast migrate-log --to " + cfg.LogStore + " " + cfg.DataDir)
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
	s.metered = newMeteredLog(s.sealed.log, first, last, cfg.SnapshotBytes/checksPerThreshold, s.guard.starting.Load)
	s.sealed.log = s.metered
	if err := checkSnapshots(cfg.DataDir, first, last, log); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(cfg.DataDir, snapRetain, lg)
	if err != nil {
		return nil, fmt.Errorf("snapshots in %s: %w", cfg.DataDir, err)
	}
	if err := s.dropReplaced(files); err != nil {
		return nil, fmt.Errorf("delete the log in %s, which a snapshot has replaced: %w", cfg.DataDir, err)
	}
	g := s.guard
	s.snaps = &guardedSnaps{g: g, s: files, passed: new(sync.Map)}
	s.stable = guardedStable{g: g, s: s.sealed}
	s.early.guardedLog, s.early.others = guardedLog{g: g, s: s.sealed}, func() bool { return false }
	s.replaced.earlyLog = &s.early
	if s.logs, err = raft.NewLogCache(logCacheSize, trailingLog{&s.replaced, s, cfg}); err != nil {
		return nil, err
	}
	if exists {
		return id, nil
	}
	// An empty store without an identity is a creation that was cut short. One
	// with state had its identity taken away, and with it the proof of who voted.
	has, err := s.hasState()
	if err != nil {
		return nil, err
	}
	if has {
		return nil, fmt.Errorf("data directory %s has state but no %s: restore that file, or remove the whole directory and let the node rejoin", cfg.DataDir, identityFile)
	}
	if id, err = createIdentity(cfg); err != nil {
		return nil, fmt.Errorf("create the node's identity: %w", err)
	}
	return id, nil
}

// openState opens the bolt file, the log and the mark, and compares them.
func (s *stores) openState(logStore string, exists bool, lg hclog.Logger) (err error) {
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
	err = s.guard.call("open the log", func() error { return s.openLog(exists, lg) })
	if err != nil {
		return err
	}
	more := false
	err = s.guard.call("compare the store with its mark", func() (err error) { more, err = s.mark.check(s.sealed); return err })
	if err != nil {
		return damaged(s.dir, err)
	}
	if more {
		if err := s.guard.call("write anew what may not be durable", s.rewriteUnsynced); err != nil {
			return fmt.Errorf("write the data directory %s anew: %w", s.dir, err)
		}
	}
	return nil
}

func (s *stores) openMarked() (err error) {
	if s.mark, err = openMark(s.dir); err != nil {
		return err
	}
	s.sealed = &sealedStore{kv: s.bolt, log: s.bolt, mark: s.mark}
	return nil
}

// newBolt makes the bolt file of a new directory, with a word on where the log will be. It
// leaves the one of an earlier start that was cut short.
func (s *stores) newBolt(logStore string) error {
	path := filepath.Join(s.dir, boltName)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createBolt(path, map[string][]byte{string(keyLogStore): []byte(logStore)}); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return nil
}

func (s *stores) openBolt() (err error) {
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
	err = s.guard.call("open the store", func() (err error) {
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
var errNewer = errors.New("it was written by a newer holdfast: start that version on this node; nothing is damaged")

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
	tmp := path + tmpSuffix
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
	for _, name := range []string{identityFile, boltName, walName} {
		left = append(left, filepath.Join(dir, name+tmpSuffix))
	}
	snaps, err := os.ReadDir(filepath.Join(dir, snapshotsName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range snaps {
		if strings.HasSuffix(e.Name(), tmpSuffix) && snapshotRule.MatchString(e.Name()) {
			left = append(left, filepath.Join(dir, snapshotsName, e.Name()))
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

// hasState says whether this server ever took part in a cluster: any log entry,
// snapshot, vote or term. A bootstrap that was cut short between the term and
// the first entry is undone: only this node's own bootstrap sets term 1, an
// elected leader's first term is 2.
func (s *stores) hasState() (bool, error) {
	last, err := s.logs.LastIndex()
	if err != nil {
		return false, err
	}
	snaps, err := s.snaps.List()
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
		return false, s.stable.SetUint64(keyCurrentTerm, 0)
	}
	return term > 0 || vote > 0, nil
}

// close closes the store, waiting no longer than ctx: a call that hangs in the
// kernel holds the store for ever.
func (s *stores) close(ctx context.Context) error {
	s.guard.closed.Store(true)
	done := make(chan error, 1)
	go func() { done <- s.closeNow() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("close the store: %w", ctx.Err())
	}
}

func (s *stores) closeNow() error {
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
