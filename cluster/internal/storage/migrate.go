package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

const migrateBatch = 1024 // entries per append during a migration

// Migration is the result of MigrateLog.
type Migration struct {
	From, To string
	Entries  uint64
}

// MigrateLog moves the log of a stopped node to the given log store. It is documented at
// cluster.MigrateLog. The switch is atomic: either one write to raft.db, or a rename of a new raft.db.
func MigrateLog(ctx context.Context, dataDir, to string) (Migration, error) {
	if to != LogStoreBolt && to != LogStoreWAL {
		return Migration{}, fmt.Errorf("log store %q: use %s or %s", to, LogStoreBolt, LogStoreWAL)
	}

	var identity unix.Stat_t
	if err := unix.Stat(filepath.Join(dataDir, IdentityFile), &identity); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return Migration{}, fmt.Errorf("%s is not a data directory: it has no %s", dataDir, IdentityFile)
		}
		return Migration{}, err
	}
	if int(identity.Uid) != os.Geteuid() { // the node could not open files that root creates
		return Migration{}, fmt.Errorf("%s is owned by user ID %d: run this as that user, "+
			"for example with runuser -u holdfast -- holdfast migrate-log", dataDir, identity.Uid)
	}

	lock, err := lockDir(dataDir, openTimeout)
	if err != nil {
		return Migration{}, err
	}
	s := &Store{dir: dataDir, lock: lock, guard: &failStop{timeout: time.Minute, onFail: func(error) {}}}
	m, err := s.migrate(ctx, to)
	return m, errors.Join(err, s.Close())
}

// migrate opens the locked directory, and moves its log unless that is in the given store already.
func (s *Store) migrate(ctx context.Context, to string) (m Migration, err error) {
	if err := removeTempFiles(s.dir, slog.New(slog.DiscardHandler)); err != nil {
		return m, err
	}
	if err := s.openBolt(); err != nil {
		return m, err
	}
	if err := s.openChecksummed(); err != nil {
		return m, err
	}
	s.checksummed.watermark = nil // the log is only moved, so the watermark stays valid

	from, err := s.recordedLogStore()
	if err != nil {
		return m, openError(filepath.Join(s.dir, boltName), err)
	}
	m = Migration{From: from, To: to}
	err = s.guard.try(opOpenLog, func() error {
		_, err := s.openLog(true, hclog.NewNullLogger())
		return err
	})
	if err != nil {
		return m, openError(s.dir, err)
	}
	if from == to {
		return m, nil
	}

	if to == LogStoreWAL {
		m.Entries, err = s.boltToWAL(ctx)
	} else {
		m.Entries, err = s.walToBolt(ctx)
	}
	if err != nil {
		// If only the last fsync has failed, the switch has happened. So the message must not say where the log is.
		err = fmt.Errorf("convert the log of %s from %s to %s: %w; no entry is lost. Delete no files, and run the command again",
			s.dir, from, to, err)
	}
	return m, err
}

// boltToWAL writes the segments in a temporary directory and renames it.
func (s *Store) boltToWAL(ctx context.Context) (n uint64, err error) {
	tmp := filepath.Join(s.dir, walName+TmpSuffix)
	if err := makeDataDir(tmp); err != nil {
		return 0, err
	}
	w, err := openWAL(tmp, false, walFS{fail: func(error) {}}, hclog.NewNullLogger())
	if err != nil {
		return 0, err
	}
	n, err = copyLog(ctx, &checksumStore{log: w}, s.checksummed)
	if err := errors.Join(err, w.Close()); err != nil {
		return 0, err
	}

	// The segments must be durable under their final name before dropBoltLog switches to them.
	if err := os.Rename(filepath.Join(tmp, walName), filepath.Join(s.dir, walName)); err != nil {
		return 0, err
	}
	if err := errors.Join(os.Remove(tmp), atomicfile.SyncDir(s.dir)); err != nil {
		return 0, err
	}
	return n, s.dropBoltLog()
}

// dropBoltLog replaces raft.db with a new file, because a bbolt file never shrinks. The new one has the
// same stable store values, no log, and names raft-wal as the log store.
func (s *Store) dropBoltLog() error {
	values := map[string][]byte{}
	for _, k := range stableKeys {
		switch v, err := s.checksummed.Get(k); {
		case err == nil:
			values[string(k)] = v
		case !okOrNotFound(err):
			return err
		}
	}

	values[string(keyLogStore)] = []byte(LogStoreWAL)
	return createBolt(filepath.Join(s.dir, boltName), values)
}

// walToBolt copies the log into raft.db, and then switches to it with one write.
func (s *Store) walToBolt(ctx context.Context) (n uint64, err error) {
	if n, err = copyLog(ctx, &checksumStore{log: s.bolt}, s.checksummed); err != nil {
		return 0, err
	}
	if err := s.checksummed.Set(keyLogStore, []byte(LogStoreBolt)); err != nil {
		return 0, err
	}
	_ = removeSegments(s.dir) // the next start removes whatever is left
	return n, nil
}

// copyLog copies every entry to an empty log and reads it back.
func copyLog(ctx context.Context, dst, src *checksumStore) (uint64, error) {
	first, err := src.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := src.LastIndex()
	if err != nil || last == 0 {
		return 0, err
	}

	for at := first; at <= last; {
		if err := ctx.Err(); err != nil {
			return 0, err
		}

		batch := make([]*raft.Log, 0, migrateBatch)
		for ; at <= last && len(batch) < migrateBatch; at++ {
			l := new(raft.Log)
			if err := src.GetLog(at, l); err != nil {
				return 0, fmt.Errorf("read log entry %d: %w", at, err)
			}
			batch = append(batch, l)
		}
		if err := dst.StoreLogs(batch); err != nil {
			return 0, err
		}

		for _, l := range batch {
			var readBack raft.Log
			if err := dst.GetLog(l.Index, &readBack); err != nil {
				return 0, err
			}
			if entryChecksum(&readBack, readBack.Data) != entryChecksum(l, l.Data) {
				return 0, fmt.Errorf("verify log entry %d: it differs from what was written", l.Index)
			}
		}
	}
	return last - first + 1, nil
}
