package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/holdfast-lock/holdfast/cluster/internal/logging"
)

// Names in the data directory. The package documentation describes each file.
const (
	IdentityFile  = "node.json"
	SnapshotsDir  = "snapshots"
	TmpSuffix     = ".tmp" // of a file or directory that is still being written
	boltName      = "raft.db"
	watermarkName = "raft.mark"
	walName       = "wal"
	lockName      = "LOCK"
)

const (
	// RetainedSnapshots is the number of snapshots kept on disk.
	RetainedSnapshots = 2
	// logCacheSize is the number of recent entries, of up to about 256 KiB each, kept in memory. A follower that
	// is further behind is served from the files.
	logCacheSize = 128
	// openTimeout is how long to wait for a file lock.
	openTimeout = time.Second
)

// Raft's keys in the stable store. Raft does not export them.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
)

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

	NoPreallocation bool         // false outside tests
	Hook            Hook         // nil outside tests
	Logger          *slog.Logger // nil discards
}

// Store is an open data directory. It holds the directory's lock until it is closed.
type Store struct {
	// Log, Stable and Snapshots are the stores for raft.NewRaft.
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Identity  *Identity

	dir       string
	log       *slog.Logger
	retention Retention
	sparse    bool // see Options.NoPreallocation
	lock      *dirLock
	guard     *failStop
	watermark *watermark
	snapshots *failStopSnapshots

	// The layers of the log below raft's cache, from the outside in.
	truncated   truncatedLog
	async       asyncSyncLog
	checksummed *checksumStore
	metered     *meteredLog
	wal         *walLog  // nil if the log is in bbolt
	boltLog     *boltLog // nil if the log is in raft-wal; otherwise it owns bolt and may replace it
	bolt        *raftboltdb.BoltStore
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

	guard := &failStop{timeout: o.Timeout, onFail: o.OnFail, hook: o.Hook}
	s := &Store{dir: o.Dir, log: o.Logger, retention: o.Retention, sparse: o.NoPreallocation, lock: lock, guard: guard}
	if s.Identity, err = s.open(&o); err != nil {
		_ = s.Close()
		return nil, err
	}
	return s, nil
}

// open verifies and repairs the locked directory, builds the layers of the log, and returns the identity.
func (s *Store) open(o *Options) (*Identity, error) {
	log := o.Logger
	raftLogger := logging.NewRaftLogger(o.Logger)

	id, err := loadIdentity(o)
	hasIdentity := err == nil
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := removeTempFiles(o.Dir, log); err != nil {
		return nil, err
	}
	if err := s.openState(o.LogStore, hasIdentity, raftLogger); err != nil {
		return nil, err
	}
	if inWAL := s.wal != nil; inWAL != (o.LogStore == LogStoreWAL) {
		log.Info("the data directory keeps its existing log store; to convert it, stop the node and run: " +
			"holdfast migrate-log --to " + o.LogStore + " " + o.Dir)
	}

	first, err1 := s.checksummed.FirstIndex()
	last, err2 := s.checksummed.LastIndex()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	if first > last && last > 0 {
		return nil, openError(o.Dir, fmt.Errorf("the log begins at entry %d, but ends at %d", first, last))
	}

	// Build the log's lower layers. ShrinkBolt replaces a raft.db that holds the log, so every access to such a file
	// must go through boltLog.
	boltFile := &boltLog{db: s.bolt}
	if s.wal == nil {
		s.boltLog = boltFile
		s.guard.fsyncs.perAppend = boltFsyncs
		s.checksummed.kv = s.boltLog
		s.checksummed.log = s.boltLog
	}
	checkStep := o.Retention.SnapshotBytes / checksPerThreshold
	s.metered = newMeteredLog(s.checksummed.log, first, last, checkStep, s.guard.starting.Load)
	s.checksummed.log = s.metered

	// Check the snapshots first, so that a corrupt one cannot make dropReplacedLog delete the log.
	if err := checkSnapshots(o.Dir, first, last, log); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(o.Dir, RetainedSnapshots, raftLogger)
	if err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", o.Dir, err)
	}
	if err := s.dropReplacedLog(files); err != nil {
		return nil, fmt.Errorf("delete the log that a snapshot replaced in %s: %w", o.Dir, err)
	}

	// Build the three stores that raft gets.
	s.snapshots = &failStopSnapshots{
		guard: s.guard, store: files, dir: filepath.Join(o.Dir, SnapshotsDir), log: log,
		isCandidate: o.IsCandidate, lastIndex: s.LastIndex, checkDirectory: s.CheckDirectory,
	}
	s.Snapshots = s.snapshots
	s.Stable = &stableStore{guard: s.guard, store: s.checksummed, bolt: boltFile.write}
	s.async.failStopLog = failStopLog{guard: s.guard, store: s.checksummed}
	s.async.needsFollowers = o.NeedsFollowers
	s.truncated.asyncSyncLog = &s.async
	s.truncated.owner = s
	if s.Log, err = raft.NewLogCache(logCacheSize, &s.truncated); err != nil {
		return nil, err
	}

	if hasIdentity {
		return id, nil
	}
	// node.json is written last, so an empty store without it is an interrupted creation. A store that has
	// state has lost the file, and with it the record of which server cast its votes.
	hasState, err := s.HasState()
	if err != nil {
		return nil, err
	}
	if hasState {
		return nil, fmt.Errorf("data directory %s has state but no %s: restore that file, or, %s",
			o.Dir, IdentityFile, Remedy)
	}
	if id, err = createIdentity(o); err != nil {
		return nil, fmt.Errorf("create the node's identity: %w", err)
	}
	return id, nil
}

// openState opens raft.db, the log and the watermark. It fails if the store is behind the watermark, and
// resyncs the store if it is ahead.
func (s *Store) openState(logStore string, hasIdentity bool, lg hclog.Logger) (err error) {
	if !hasIdentity {
		if err := s.newBolt(logStore); err != nil {
			return err
		}
	}
	if err := s.openBolt(); err != nil {
		return err
	}
	if err := s.openChecksummed(); err != nil {
		return err
	}

	ahead := false
	err = s.guard.try(opOpenLog, func() (err error) {
		ahead, err = s.openLog(hasIdentity, lg)
		return err
	})
	if err != nil {
		return openError(s.dir, err)
	}
	if ahead {
		if err := s.guard.try(opResync, s.resync); err != nil {
			return openError(s.dir, fmt.Errorf("rewrite unsynced data: %w", err))
		}
	}
	return nil
}

// openChecksummed opens the watermark and puts the checksum layer on bbolt. openLog may then replace its log.
func (s *Store) openChecksummed() (err error) {
	if s.watermark, err = openWatermark(s.dir); err != nil {
		return err
	}
	s.checksummed = &checksumStore{kv: s.bolt, log: s.bolt, watermark: s.watermark}
	return nil
}

// HasState reports whether this server has ever taken part in a cluster, that is, whether it has a log
// entry, snapshot, vote or term.
//
// It undoes a bootstrap that was interrupted between writing the term and the first entry. That state is
// unambiguous: only the node's own bootstrap sets term 1, and an elected leader's first term is 2.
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

	term, err := s.checksummed.uint64OrZero(keyCurrentTerm)
	if err != nil {
		return false, err
	}
	voteTerm, err := s.checksummed.uint64OrZero(keyLastVoteTerm)
	if err != nil {
		return false, err
	}
	interruptedBootstrap := term == 1 && voteTerm == 0
	if interruptedBootstrap {
		// Lower the watermark first: after a crash in between, a store that is behind it would be refused.
		if err := s.watermark.resetTerm(); err != nil {
			return false, err
		}
		return false, s.Stable.SetUint64(keyCurrentTerm, 0)
	}
	return term > 0 || voteTerm > 0, nil
}

// Shutdown rejects further calls from raft and closes the store. It waits only until ctx ends, because a
// call that hangs in the kernel can block the store forever.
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
		db, _ := s.boltLog.current() // ShrinkBolt may have replaced s.bolt
		errs = append(errs, db.Close())
	} else if s.bolt != nil {
		errs = append(errs, s.bolt.Close())
	}
	if s.watermark != nil {
		errs = append(errs, s.watermark.close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.release())
	}
	return errors.Join(errs...)
}
