package storage

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

const (
	// blockSize is the alignment that direct I/O requires of file offsets, lengths and buffers.
	blockSize = 4 << 10
	// zeroFillAhead is how many zero bytes are written after a batch that passes the previous zeros. The
	// first write to a preallocated block changes file system metadata, which an fsync must wait for; with
	// a journal that doubles its duration. This way one batch pays that cost for those that follow.
	zeroFillAhead = 256 << 10
)

// segmentFile is the segment that is appended to. A batch stays in memory until it is synced or read. It is
// then written in whole blocks, with O_DIRECT where that is available. Either way, only the fsync makes it
// durable.
//
// The first fsync includes the directory, because the process that created the file may have been killed
// before it synced the name.
type segmentFile struct {
	entryFile
	direct    *os.File // the same file opened with O_DIRECT; nil if that is unavailable
	dir       string
	deferral  *syncDeferral
	dirSynced bool // accessed only by the log's single writer

	mu            sync.Mutex // held during writes to the disk
	buf           []byte     // the file's intended content from start to end, followed by zeros
	start, end    int64      // file offsets; start is a multiple of blockSize
	dirty         bool       // buf holds data that is not in the file yet
	initialized   int64      // the file has been written up to here, if only with zeros
	directRefused bool       // the kernel rejected a direct write
}

// WriteAt appends a batch. raft-wal writes nowhere else, and ignores whatever follows the batch.
func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if at != f.end {
		if err := f.resume(at); err != nil {
			return 0, err
		}
	}

	f.grow(len(b))
	f.end += int64(copy(f.buf[f.end-f.start:], b))
	f.dirty = true
	return len(b), nil
}

// resume continues a segment that an earlier process began. It reads the last partial block, which is
// rewritten with every batch that ends in it.
func (f *segmentFile) resume(end int64) error {
	if f.buf != nil {
		return fmt.Errorf("%s: write at offset %d is not an append: the data ends at %d", f.Name(), end, f.end)
	}

	blockStart := roundDownToBlock(end)
	buf := alignedBuffer(blockSize)
	if _, err := f.File.ReadAt(buf[:end-blockStart], blockStart); err != nil {
		return err
	}
	f.buf = buf
	f.start = blockStart
	f.end = end
	return nil
}

// grow ensures that buf can hold n more bytes and the zeros after them.
func (f *segmentFile) grow(n int) {
	buffered := int(f.end - f.start)
	need := buffered + n + blockSize + zeroFillAhead
	if need > len(f.buf) {
		buf := alignedBuffer(need + n)
		copy(buf, f.buf[:buffered])
		f.buf = buf
	}
}

// alignedBuffer returns n zero bytes at an address that is a multiple of blockSize.
func alignedBuffer(n int) []byte {
	b := make([]byte, n+blockSize)
	padding := -uintptr(unsafe.Pointer(&b[0])) % blockSize // the distance to the next aligned address
	return b[padding:][:n]
}

func roundDownToBlock(n int64) int64 { return n &^ (blockSize - 1) }
func roundUpToBlock(n int64) int64   { return roundDownToBlock(n + blockSize - 1) }

// write writes the buffered data to the file, without an fsync.
func (f *segmentFile) write() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.dirty {
		return nil
	}

	to := roundUpToBlock(f.end)
	zerosUsedUp := f.initialized <= to
	if zerosUsedUp && to < SegmentSize {
		to = min(to+zeroFillAhead, SegmentSize)
	}
	if err := f.writeBlocks(f.buf[:to-f.start]); err != nil {
		return err
	}
	f.dirty = false
	f.initialized = max(f.initialized, to)

	// Drop the full blocks from buf. The last, partial one stays, because the next batch rewrites it.
	buffered := f.end - f.start
	full := roundDownToBlock(buffered)
	if full > 0 {
		kept := copy(f.buf, f.buf[full:buffered])
		clear(f.buf[kept:buffered])
		f.start += full
	}
	return nil
}

// writeBlocks writes b at f.start. Once the kernel has refused a direct write, it uses the page cache.
func (f *segmentFile) writeBlocks(b []byte) (err error) {
	if f.direct != nil && !f.directRefused {
		_, err = f.direct.WriteAt(b, f.start)
		f.directRefused = errors.Is(err, syscall.EINVAL) // for example, the disk has larger blocks
		if !f.directRefused {
			return err
		}
	}
	_, err = f.File.WriteAt(b, f.start)
	return err
}

// ReadAt also returns a batch that has not been synced yet.
func (f *segmentFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.write(); err != nil {
		return 0, err
	}
	return f.entryFile.ReadAt(b, at)
}

// Sync makes the last batch durable, unless asyncSyncLog has asked to do that itself.
func (f *segmentFile) Sync() error {
	// A batch that passes SegmentSize is the segment's last and is never deferred: as soon as this returns,
	// raft-wal lists the segment as sealed and rotates to the next.
	mayDefer := f.dirSynced && f.deferral != nil && f.deferral.requested
	if mayDefer && f.end <= SegmentSize {
		f.deferral.file = f
		return nil
	}
	if f.dirSynced {
		return f.flush(dataSync)
	}

	// This process syncs the segment for the first time, so the file's metadata and name are included.
	if err := f.flush((*os.File).Sync); err != nil {
		return err
	}
	f.dirSynced = true
	return atomicfile.SyncDir(f.dir)
}

// flush writes the last batch and then calls sync.
func (f *segmentFile) flush(sync func(*os.File) error) error {
	if err := f.write(); err != nil {
		return err
	}
	return sync(f.File)
}

// finish releases what is needed for appending, once the last batch is synced. raft-wal keeps reading the
// file. finish also frees the unused preallocated space: every truncation of a conflicting suffix starts a
// new segment, so hundreds of consecutive elections would fill a disk of several gigabytes.
func (f *segmentFile) finish() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.dirty {
		return // its fsync is still pending
	}

	if f.end > 0 {
		_ = f.Truncate(f.end) // the file may have been deleted
	}
	f.buf = nil
	_ = f.direct.Close() // safe on nil
}

// Close waits for a write that is in flight. The data directory is unlocked next, and without the page
// cache to order them, that write could land on top of what the next process has written.
func (f *segmentFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.direct.Close()
	return f.File.Close()
}
