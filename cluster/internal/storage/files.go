package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// maxSmallFileBytes is far above the size of any JSON file that describes a node or its cluster.
const maxSmallFileBytes = 1 << 20

var errFileTooLarge = fmt.Errorf("the file is larger than %d bytes", maxSmallFileBytes)

// readSmallFile is os.ReadFile for such a file. It fails if the file is too large, so that damage cannot fill the memory.
func readSmallFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data, err := io.ReadAll(io.LimitReader(f, maxSmallFileBytes+1))
	if len(data) > maxSmallFileBytes {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errFileTooLarge}
	}
	return data, err
}

// writeFileAtomic replaces path so that a power cut leaves either the old or the new content.
// The temporary file has a fixed name, by which removeTempFiles finds it.
func writeFileAtomic(path string, data []byte) error {
	tmp, err := os.OpenFile(path+TmpSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := atomicfile.Commit(tmp, path, data); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// makeDataDir durably creates the directory if it is missing.
func makeDataDir(dir string) error {
	if st, err := os.Stat(dir); err == nil {
		if !st.IsDir() {
			return fmt.Errorf("data directory %s is not a directory", dir)
		}
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory: %w", err)
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	if err := atomicfile.SyncDir(filepath.Dir(dir)); err != nil {
		return fmt.Errorf("create the data directory %s: %w", dir, err)
	}
	return nil
}

// removeTempFiles removes the temporary files that a crash left behind. It spares other files that end in
// .tmp, because the directory may have been named by mistake. The caller holds the directory's lock.
func removeTempFiles(dir string, log *slog.Logger) error {
	var candidates []string
	for _, name := range []string{IdentityFile, boltName, walName} {
		candidates = append(candidates, filepath.Join(dir, name+TmpSuffix))
	}
	snaps, err := os.ReadDir(filepath.Join(dir, SnapshotsDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range snaps {
		if strings.HasSuffix(e.Name(), TmpSuffix) && snapshotNamePattern.MatchString(e.Name()) {
			candidates = append(candidates, filepath.Join(dir, SnapshotsDir, e.Name()))
		}
	}

	for _, path := range candidates {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		log.Info("removing a temporary file left by an interrupted write", "path", path)
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

// WriteFile durably replaces a file in the data directory. An error does not fail the store.
func (s *Store) WriteFile(name string, data []byte) error {
	return s.guard.try(Op("write "+name), func() error { return writeFileAtomic(filepath.Join(s.dir, name), data) })
}
