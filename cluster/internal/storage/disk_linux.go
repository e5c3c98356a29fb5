package storage

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// dataSync calls fdatasync, which makes the content durable along with the metadata needed to read it.
// Timestamps are not worth a second write.
func dataSync(f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}

	var syncErr error
	err = raw.Control(func(fd uintptr) {
		for {
			syncErr = unix.Fdatasync(int(fd))
			if !errors.Is(syncErr, unix.EINTR) {
				return
			}
		}
	})
	if err != nil {
		return err
	}
	return os.NewSyscallError("fdatasync", syncErr)
}

// openDirect opens a file for writes that bypass the page cache. It returns nil if that is not supported.
func openDirect(path string) *os.File {
	f, _ := os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT, 0)
	return f
}
