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
)

const migrateBatch = 1024 // entries in one append of a conversion

// Migration is what MigrateLog did.
type Migration struct {
	From, To string
	Entries  uint64
}

// MigrateLog moves the log of a stopped node to the log store to (LogStoreBolt or
// LogStoreWAL) and reads every entry back before the old copy is deleted. The log is where
// it was until the bolt file, by one write or by a new one in its place, says otherwise: a
// conversion that was interrupted changes nothing, or leaves an old copy that the next start
// or conversion deletes. It fails on a directory that is in use, damaged,
// another user's or no node's.
func MigrateLog(ctx context.Context, dataDir, to string) (Migration, error) {
	if to != LogStoreBolt && to != LogStoreWAL {
		return Migration{}, fmt.Errorf("log store %q: use %s or %s", to, LogStoreBolt, LogStoreWAL)
	}
	var owned unix.Stat_t
	if err := unix.Stat(filepath.Join(dataDir, IdentityFile), &owned); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return Migration{}, fmt.Errorf("%s is no data directory of a node: it has no %s", dataDir, IdentityFile)
		}
		return Migration{}, err
	}
	if int(owned.Uid) != os.Geteuid() { // the node could not open what root makes
		return Migration{}, fmt.Errorf("%s belongs to the user with the id %d: run this as that user, for example by runuser -u holdfast -- holdfast migrate-log", dataDir, owned.Uid)
	}
	lock, err := lockDir(dataDir, openTimeout)
	if err != nil {
		return Migration{}, err
	}
	s := &Store{dir: dataDir, lock: lock, guard: &guard{timeout: time.Minute, fail: func(error) {}}}
	m, err := s.migrate(ctx, to)
	return m, errors.Join(err, s.Close())
}

func (s *Store) migrate(ctx context.Context, to string) (m Migration, err error) {
	if err := sweepTmp(s.dir, slog.New(slog.DiscardHandler)); err != nil {
		return m, err
	}
	if err := s.openBolt(); err != nil {
		return m, err
	}
	if err := s.openMarked(); err != nil {
		return m, err
	}
	s.sealed.mark = nil // the log moves, it does not change
	have, err := s.recordedLogStore()
	if err != nil {
		return m, damaged(filepath.Join(s.dir, boltName), err)
	}
	m = Migration{From: have, To: to}
	if err := s.openLog(true, hclog.NewNullLogger()); err != nil {
		return m, err
	}
	if _, err := s.mark.check(s.sealed); err != nil {
		return m, damaged(s.dir, err)
	}
	if have == to {
		return m, nil
	}
	if to == LogStoreWAL {
		m.Entries, err = s.boltToWAL(ctx)
	} else {
		m.Entries, err = s.walToBolt(ctx)
	}
	if err != nil {
		err = fmt.Errorf("convert the log of %s from %s to %s: %w; it is still in %s", s.dir, have, to, err, have)
	}
	return m, err
}

// boltToWAL makes the segments aside and renames them.
func (s *Store) boltToWAL(ctx context.Context) (n uint64, err error) {
	aside := filepath.Join(s.dir, walName+TmpSuffix)
	if err := makeDataDir(aside); err != nil {
		return 0, err
	}
	w, err := openWAL(aside, false, nil, func(error) {}, hclog.NewNullLogger())
	if err != nil {
		return 0, err
	}
	n, err = copyLog(ctx, &sealedStore{log: w}, s.sealed)
	if err := errors.Join(err, w.Close()); err != nil {
		return 0, err
	}
	if err := os.Rename(filepath.Join(aside, walName), filepath.Join(s.dir, walName)); err != nil {
		return 0, err
	}
	if err := errors.Join(os.Remove(aside), syncDir(s.dir)); err != nil {
		return 0, err
	}
	return n, s.leaveBolt()
}

// leaveBolt puts a new bolt file in the place of the one with the log: that never gets smaller.
// All in it but the log is kept, and that the log is in the segments.
func (s *Store) leaveBolt() error {
	values := map[string][]byte{}
	for _, k := range stableKeys {
		switch v, err := s.sealed.Get(k); {
		case err == nil:
			values[string(k)] = v
		case !benign(err):
			return err
		}
	}
	values[string(keyLogStore)] = []byte(LogStoreWAL)
	return createBolt(filepath.Join(s.dir, boltName), values)
}

func (s *Store) walToBolt(ctx context.Context) (n uint64, err error) {
	if n, err = copyLog(ctx, &sealedStore{log: s.bolt}, s.sealed); err != nil {
		return 0, err
	}
	if err := s.sealed.Set(keyLogStore, []byte(LogStoreBolt)); err != nil {
		return 0, err
	}
	_ = removeSegments(s.dir) // what is left goes at the next start
	return n, nil
}

// copyLog copies every entry to an empty log, and compares.
func copyLog(ctx context.Context, dst, src *sealedStore) (uint64, error) {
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
			var back raft.Log
			if err := dst.GetLog(l.Index, &back); err != nil {
				return 0, err
			}
			if logSum(&back, back.Data) != logSum(l, l.Data) {
				return 0, fmt.Errorf("log entry %d came back altered", l.Index)
			}
		}
	}
	return last - first + 1, nil
}
