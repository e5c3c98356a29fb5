//go:build integration

package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Neither the page verification nor the resync after a crash reads the log entries in a bbolt file.
func TestStartSkipsBoltValues(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), boltName)
	db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions()})
	if err != nil {
		t.Fatal(err)
	}
	const entries, size = 40, 200 << 10
	var logs []*raft.Log
	for index := range uint64(entries) {
		logs = append(logs, &raft.Log{Index: index + 1, Term: 1, Data: make([]byte, size)})
	}
	if err := errors.Join(db.StoreLogs(logs), db.Close()); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	bytesRead := func() (n int) {
		stats, _ := os.ReadFile("/proc/thread-self/io")
		if _, err := fmt.Sscanf(string(stats), "rchar: %d", &n); err != nil {
			t.Skip("the kernel has no I/O accounting")
		}
		return n
	}
	before := bytesRead()
	if err := errors.Join(verifyBolt(path, forWriting, "logs", "conf"), rewriteBoltMeta(path)); err != nil {
		t.Fatal(err)
	}
	if read := bytesRead() - before; read > entries*size/4 {
		t.Errorf("%d bytes were read of %d", read, entries*size)
	}
}
