package storage

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// The library moves to its next segment on a goroutine of its own, and only logs
// what fails there. walFS and walMeta tell the guard.
type walFS struct {
	*walfs.FS
	owed   *owedSync
	fail   func(error)
	opened *atomic.Bool  // nothing but entries is read from now on
	tail   **segmentFile // that is written, or was last; of whoever holds the library's lock
}

// Create makes the next file. The one before is complete by then.
func (f walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if last := *f.tail; last != nil {
		last.complete()
	}
	made, err := f.FS.Create(dir, name, size)
	if err == nil {
		err = made.Close() // what is wanted of the library is the file's size
	}
	if err != nil {
		f.fail(fmt.Errorf("storage: create the log file %s: %w", filepath.Join(dir, name), err))
		return nil, err
	}
	return f.OpenWriter(dir, name)
}

// Delete does not make it last: a file that comes back after a power cut is in no list, and is
// deleted when the log is opened. The library syncs the directory for each file, while entries wait, and
// after hundreds of elections in a row there are hundreds.
func (f walFS) Delete(dir, name string) error { return os.Remove(filepath.Join(dir, name)) }

func (f walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	*f.tail = &segmentFile{entryFile: entryFile{file, f.opened}, direct: openDirect(file.Name()), dir: dir, owed: f.owed}
	return *f.tail, nil
}

func (f walFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	file, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	return entryFile{file, f.opened}, nil
}

// entryFile is a log file that entries are read from. The library reads 64 KiB to get at one,
// which mostly has some hundred bytes: to copy them took half of a node's start.
type entryFile struct {
	*os.File
	opened *atomic.Bool
}

const (
	entryRead  = 64 << 10 // what the library reads, but for the rest of a larger entry, which may happen to be as long
	entryHead  = 8        // of a frame: type:1 reserved:3 length:4, little-endian
	shortEntry = 4 << 10
)

// ReadAt returns no more than the frame that begins there, if it is short, as if the file ended
// with it. Who reads the rest of an entry has its head right before that.
func (f entryFile) ReadAt(b []byte, at int64) (int, error) {
	if len(b) != entryRead || !f.opened.Load() {
		return f.File.ReadAt(b, at)
	}
	n, _ := f.File.ReadAt(b[:shortEntry], at-entryHead)
	if n < 2*entryHead {
		return f.File.ReadAt(b, at)
	}
	rest := binary.LittleEndian.Uint32(b[entryHead/2:]) == entryRead
	end := 2*entryHead + int64(binary.LittleEndian.Uint32(b[entryHead+entryHead/2:]))
	if rest || end > int64(n) {
		return f.File.ReadAt(b, at)
	}
	return copy(b, b[entryHead:end]), io.EOF
}

type walMeta struct {
	metadb.BoltMetaDB
	fail func(error)
}

func (m *walMeta) CommitState(state types.PersistentState) error {
	err := m.BoltMetaDB.CommitState(state)
	if err != nil {
		m.fail(fmt.Errorf("storage: write %s of the log: %w", metadb.FileName, err))
	}
	return err
}
