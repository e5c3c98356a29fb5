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

// walFS is the file system that raft-wal uses. It substitutes segmentFile and entryFile for plain files.
//
// raft-wal rotates to the next segment on a goroutine of its own, and only logs an error there. walFS and
// walMeta report such errors as storage faults.
type walFS struct {
	*walfs.FS
	deferral *syncDeferral
	fail     func(error)
	opened   *atomic.Bool  // recovery is over: only entries are read from now on
	tail     **segmentFile // the segment last opened for writing; guarded by raft-wal's write lock
	unlisted *[]string     // if not nil, it collects the files that raft-wal would delete before opened is set
	sparse   bool          // see Options.NoPreallocation
	segments *fileSet      // those in use; see Store.CheckFiles
}

// Create creates the next segment. The previous one receives no more writes by then.
func (f walFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if last := *f.tail; last != nil {
		last.finish()
	}

	if f.sparse {
		size = 0
	}
	made, err := f.FS.Create(dir, name, size)
	if err == nil {
		err = made.Close() // raft-wal was only needed to preallocate the file
	}
	if err != nil {
		f.fail(fmt.Errorf("storage: create the log segment %s: %w", filepath.Join(dir, name), err))
		return nil, err
	}
	return f.OpenWriter(dir, name)
}

// Delete does not fsync the directory. A segment that reappears after a power cut is not in the segment
// list, and is deleted when the log is opened. raft-wal would fsync once per file while appends wait, and
// hundreds of consecutive elections leave hundreds of files.
func (f walFS) Delete(dir, name string) error {
	path := filepath.Join(dir, name)
	f.segments.remove(path)

	// During startup, only record the file: a corrupt segment list can make any segment look like a leftover.
	// Store.openLog deletes it once the watermark shows that the log is complete.
	if f.unlisted != nil && !f.opened.Load() {
		*f.unlisted = append(*f.unlisted, path)
		return nil
	}
	return os.Remove(path)
}

func (f walFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}

	f.segments.add(file.Name())
	*f.tail = &segmentFile{
		entryFile: entryFile{file, f.opened}, direct: openDirect(file.Name()), dir: dir, deferral: f.deferral,
	}
	return *f.tail, nil
}

func (f walFS) OpenReader(dir, name string) (types.ReadableFile, error) {
	file, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return nil, err
	}
	f.segments.add(file.Name())
	return entryFile{file, f.opened}, nil
}

// entryFile is a segment that entries are read from. raft-wal reads 64 KiB to get one entry, which
// typically has a few hundred bytes. That copying would dominate a node's startup time.
type entryFile struct {
	*os.File
	opened *atomic.Bool
}

const (
	walReadSize    = 64 << 10 // raft-wal's first read of an entry; the remainder of a larger one can have this size too
	frameHeaderLen = 8        // type:1 reserved:3 length:4, little-endian
	frameLengthAt  = 4        // the offset of the length in a frame header
	shortReadSize  = 4 << 10  // what entryFile reads instead of walReadSize
)

// ReadAt returns only the frame at the offset if that frame is short, as if the file ended after it. A read
// of the remainder of a large entry is recognized by the frame header just before the offset.
func (f entryFile) ReadAt(b []byte, at int64) (int, error) {
	mayBeEntryRead := len(b) == walReadSize && f.opened.Load()
	if !mayBeEntryRead {
		return f.File.ReadAt(b, at)
	}

	// Start one header early. b then holds what precedes the offset, the frame's header, and its payload.
	n, _ := f.File.ReadAt(b[:shortReadSize], at-frameHeaderLen)
	if n < 2*frameHeaderLen {
		return f.File.ReadAt(b, at)
	}

	frame := b[frameHeaderLen:n]
	isRemainder := binary.LittleEndian.Uint32(b[frameLengthAt:]) == walReadSize
	frameLen := frameHeaderLen + int64(binary.LittleEndian.Uint32(frame[frameLengthAt:]))
	if isRemainder || frameLen > int64(len(frame)) {
		return f.File.ReadAt(b, at)
	}
	return copy(b, frame[:frameLen]), io.EOF
}

// walMeta is raft-wal's segment list. It reports a failed write as a storage fault.
type walMeta struct {
	metadb.BoltMetaDB
	fail func(error)
}

func (m *walMeta) CommitState(state types.PersistentState) error {
	err := m.BoltMetaDB.CommitState(state)
	if err != nil {
		m.fail(fmt.Errorf("storage: write the segment list %s: %w", metadb.FileName, withRemedy(err)))
	}
	return err
}
