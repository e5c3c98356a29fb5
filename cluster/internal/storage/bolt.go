package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// The buckets in which raft-boltdb keeps the log and the stable store. It does not export their names.
const (
	logsBucket   = "logs"
	stableBucket = "conf"
)

// newBolt creates the raft.db of a new directory and records the log store in it. A file left by an
// interrupted first start is kept.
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

// openBolt verifies raft.db and opens it for writing. Unlike bbolt, it does not create a missing file.
func (s *Store) openBolt() (err error) {
	path := filepath.Join(s.dir, boltName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return openError(path, errMissing)
	} else if err != nil {
		return err
	}

	if err := verifyBolt(path, forWriting, logsBucket, stableBucket); err != nil {
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%s: %w", path, err)
		}
		return openError(path, err)
	}

	err = s.guard.try(opOpenBolt, func() (err error) {
		s.bolt, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
		return err
	})
	switch {
	case errors.Is(err, berrors.ErrTimeout): // of bbolt's own file lock
		return inUseError(s.dir)
	case err != nil:
		return openError(path, err)
	}
	return nil
}

func boltOptions() *bbolt.Options {
	return &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType, Timeout: openTimeout}
}

// createBolt atomically creates or replaces a bbolt file that holds the given stable store values.
func createBolt(path string, values map[string][]byte) error {
	tmp := path + TmpSuffix
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	b, err := raftboltdb.New(raftboltdb.Options{Path: tmp, BoltOptions: boltOptions()})
	if err != nil {
		return err
	}
	s := checksumStore{kv: b}
	for k, v := range values {
		err = errors.Join(err, s.Set([]byte(k), v))
	}
	if err := errors.Join(err, b.Close()); err != nil {
		return err
	}

	if err := os.Rename(tmp, path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
