// Package atomicfile replaces files so that a reader, or a restart after a power cut, finds either the old or the new
// content.
package atomicfile

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Write replaces path through a temporary file with a random name. A uid or gid of -1 stands for the process's.
func Write(path string, data []byte, mode fs.FileMode, uid, gid int) error {
	dir := filepath.Dir(path)
	tmp, err := os.CreateTemp(dir, ".new-*")
	if err != nil {
		return err
	}
	if uid != -1 || gid != -1 {
		err = tmp.Chown(uid, gid)
	}
	err = cmp.Or(err, tmp.Chmod(mode))
	if err != nil {
		return cmp.Or(err, tmp.Close(), os.Remove(tmp.Name()))
	}
	if err := Commit(tmp, path, data); err != nil {
		return err
	}
	err = SyncDir(dir)
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission) {
		return nil // some file systems of workstations, such as shared folders, cannot fsync a directory
	}
	return err
}

// Commit writes data to tmp, fsyncs and closes it, and renames it to path. If that fails, it removes tmp. The new name
// is durable only after SyncDir.
func Commit(tmp *os.File, path string, data []byte) error {
	_, err := tmp.Write(data)
	err = cmp.Or(err, tmp.Sync(), tmp.Close())
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
	}
	return err
}

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(d.Sync(), d.Close())
}
