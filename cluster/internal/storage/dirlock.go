package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// dirLock is a flock that keeps other processes, and other nodes in this process, out of the data
// directory. The file is never deleted; the kernel releases the lock when the process ends.
type dirLock struct{ f *os.File }

// lockDir locks a data directory, and waits up to wait for another holder to release it.
func lockDir(dir string, wait time.Duration) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return lockFile(f, dir, wait)
}

// lockDirReadOnly is lockDir without creating the file. A copy of a directory may lack it. No node is using
// the directory then, and the lock returned is nil.
func lockDirReadOnly(dir string) (*dirLock, error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return lockFile(f, dir, openTimeout)
}

// lockFile takes the flock on f, the lock file of dir. It closes f if it fails.
func lockFile(f *os.File, dir string, wait time.Duration) (*dirLock, error) {
	deadline := time.Now().Add(wait)
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return &dirLock{f: f}, nil
		}

		retryable := errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, unix.EINTR)
		if !retryable {
			_ = f.Close()
			return nil, fmt.Errorf("lock the data directory %s: %w", dir, err)
		}
		if time.Now().After(deadline) {
			_ = f.Close()
			return nil, inUseError(dir)
		}
		time.Sleep(20 * time.Millisecond) // the previous process may still be shutting down
	}
}

func (l *dirLock) release() error { return l.f.Close() }
