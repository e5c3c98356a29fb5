//go:build integration

package clustertest

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"time"
)

// watchCreations returns a file whose Read waits, for at most Patience, until an entry is created in dir. Polling could
// miss a partial snapshot, which exists for a millisecond or two.
func watchCreations(t testing.TB, dir string) *os.File {
	t.Helper()
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	_, err = syscall.InotifyAddWatch(fd, dir, syscall.IN_CREATE)
	if err := errors.Join(err, events.SetReadDeadline(time.Now().Add(Patience))); err != nil {
		t.Fatal(err)
	}
	return events
}
