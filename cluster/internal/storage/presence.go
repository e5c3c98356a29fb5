package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/raft-wal/metadb"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// fileSet holds the paths of files that the store has opened or written, and not deleted. It is safe for concurrent use.
type fileSet struct{ paths sync.Map }

func (s *fileSet) add(path string) { s.paths.Store(path, struct{}{}) }

// remove must be called before the store deletes the file.
func (s *fileSet) remove(path string) { s.paths.Delete(path) }

// firstMissing returns a path at which there is no file, or "".
func (s *fileSet) firstMissing() string {
	for path := range s.paths.Range {
		if !isMissing(path.(string)) {
			continue
		}
		if _, needed := s.paths.Load(path); needed { // otherwise the store has just deleted it
			return path.(string)
		}
	}
	return ""
}

// isMissing reports whether there is certainly no file at path. Any other error is left to the next read or write.
func isMissing(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// CheckFiles returns an error if a file that the next start needs is no longer at its path. Writes would not show that:
// they go on succeeding through the open descriptors of deleted files.
func (s *Store) CheckFiles() error {
	snapshotDir := s.snapshots.newest.Load()
	if err := s.CheckDirectory(); err != nil {
		return err
	}
	if snapshotDir == nil {
		return nil
	}
	return checkPresent(filepath.Join(*snapshotDir, snapshotDataName), filepath.Join(*snapshotDir, snapshotMetaName))
}

// CheckDirectory is CheckFiles without the snapshot, which the next one replaces. If nothing is missing but an empty
// snapshot directory, it creates that again.
func (s *Store) CheckDirectory() error {
	mark := filepath.Join(s.dir, watermarkName)
	needed := []string{filepath.Join(s.dir, IdentityFile), filepath.Join(s.dir, boltName), mark}
	if s.wal != nil {
		needed = append(needed, filepath.Join(s.dir, walName, metadb.FileName))
		if segment := s.wal.segments.firstMissing(); segment != "" {
			needed = append(needed, segment)
		}
	}
	if err := checkPresent(needed...); err != nil {
		return err
	}

	// The watermark stays open and is never replaced, so another file there means another directory, such as a copy.
	opened, errOpened := s.watermark.f.Stat()
	current, errCurrent := os.Stat(mark)
	if errOpened == nil && errCurrent == nil && !os.SameFile(opened, current) {
		return fmt.Errorf("%s has been replaced", mark)
	}
	return s.ensureSnapshotsDir()
}

// ensureSnapshotsDir undoes a cleanup of empty directories. The caller has checked that the data directory is in place.
func (s *Store) ensureSnapshotsDir() error {
	dir := filepath.Join(s.dir, SnapshotsDir)
	missing := checkPresent(dir)
	wasEmpty := s.snapshots.newest.Load() == nil
	if missing == nil || !wasEmpty {
		return missing
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		return checkPresent(dir) // a concurrent check may have created it
	}
	s.log.Info("created the empty snapshot directory again", "path", dir)
	return atomicfile.SyncDir(s.dir)
}

func checkPresent(paths ...string) error {
	for _, path := range paths {
		if isMissing(path) {
			return fmt.Errorf("%s is missing", path)
		}
	}
	return nil
}
