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

const lockName = "LOCK"

// dirLock keeps a second process (or a second node of this one) out of the data
// directory. The file stays; the kernel drops the lock with the process.
type dirLock struct{ f *os.File }

func lockDir(dir string, wait time.Duration) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return lockFile(f, dir, wait)
}

// lockDirAsIs is lockDir for a directory that is only read: a copy may have no lock,
// and then nobody uses it.
func lockDirAsIs(dir string) (*dirLock, error) {
	f, err := os.Open(filepath.Join(dir, lockName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return lockFile(f, dir, openTimeout)
}

func lockFile(f *os.File, dir string, wait time.Duration) (*dirLock, error) {
	for end := time.Now().Add(wait); ; {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return &dirLock{f: f}, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			_ = f.Close()
			return nil, fmt.Errorf("lock the data directory %s: %w", dir, err)
		}
		if time.Now().After(end) {
			_ = f.Close()
			return nil, inUse(dir)
		}
		time.Sleep(20 * time.Millisecond) // a predecessor may still be going down
	}
}

func (l *dirLock) release() error { return l.f.Close() }
