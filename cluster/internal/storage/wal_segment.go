package storage

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

const (
	// blockSize is what places, lengths and memory of writes are multiples of, as direct I/O asks.
	blockSize = 4 << 10
	// writtenAhead is how many zeros follow a batch that goes beyond the last ones. The first write to a block that
	// is only reserved changes the file system's own records, and a sync has to wait for those too: with
	// a journal it takes twice as long. So one batch bears that for those that follow.
	writtenAhead = 256 << 10
)

// segmentFile is a log file that is appended to. A batch stays in memory until it is synced, or read, and then
// goes to the disk in whole blocks, past the page cache where the system can do that. Either way only the sync makes it durable.
//
// Its first sync makes its name durable too: whoever created it may have been killed before he did.
type segmentFile struct {
	entryFile
	direct *os.File // the same file, for direct I/O; nil = there is none
	dir    string
	owed   *owedSync
	named  bool // of the one writer of the log

	mu        sync.Mutex // held while the disk is written to
	buf       []byte     // what the file has, or is to have, from at to end; zeros behind that
	at, end   int64
	unwritten bool  // buf has something that the file has not
	ready     int64 // up to here the file was written, if only with zeros
	refused   bool  // direct does not take such writes
}

// WriteAt appends a batch. The library writes nowhere else, and nothing behind the batch counts.
func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if at != f.end {
		if err := f.resume(at); err != nil {
			return 0, err
		}
	}
	f.makeRoom(len(b))
	f.end += int64(copy(f.buf[f.end-f.at:], b))
	f.unwritten = true
	return len(b), nil
}

// resume goes on in a file that an earlier process has begun: the last block is written again with each batch that ends in it.
func (f *segmentFile) resume(end int64) error {
	if f.buf != nil {
		return fmt.Errorf("%s: a write at %d does not follow the last, which ended at %d", f.Name(), end, f.end)
	}
	at := end &^ (blockSize - 1)
	buf := blocks(blockSize)
	if _, err := f.File.ReadAt(buf[:end-at], at); err != nil {
		return err
	}
	f.buf, f.at, f.end = buf, at, end
	return nil
}

// makeRoom sees to it that buf takes n bytes more, and the zeros behind them.
func (f *segmentFile) makeRoom(n int) {
	have := int(f.end - f.at)
	if need := have + n + blockSize + writtenAhead; need > len(f.buf) {
		buf := blocks(need + n)
		copy(buf, f.buf[:have])
		f.buf = buf
	}
}

// blocks returns zeros that begin at a multiple of blockSize.
func blocks(n int) []byte {
	b := make([]byte, n+blockSize)
	return b[-uintptr(unsafe.Pointer(&b[0]))%blockSize:][:n]
}

// write gives the file what it has not got yet.
func (f *segmentFile) write() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.unwritten {
		return nil
	}
	to := (f.end + blockSize - 1) &^ (blockSize - 1)
	if f.ready <= to && to < SegmentSize {
		to = min(to+writtenAhead, SegmentSize)
	}
	if err := f.writeBlocks(f.buf[:to-f.at]); err != nil {
		return err
	}
	f.unwritten, f.ready = false, max(f.ready, to)
	if have, full := f.end-f.at, (f.end-f.at)&^(blockSize-1); full > 0 {
		clear(f.buf[copy(f.buf, f.buf[full:have]):have])
		f.at += full
	}
	return nil
}

func (f *segmentFile) writeBlocks(b []byte) (err error) {
	if f.direct != nil && !f.refused {
		_, err = f.direct.WriteAt(b, f.at)
		if f.refused = errors.Is(err, syscall.EINVAL); !f.refused { // as by a disk with larger blocks
			return err
		}
	}
	_, err = f.File.WriteAt(b, f.at)
	return err
}

// ReadAt finds a batch also before its sync.
func (f *segmentFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.write(); err != nil {
		return 0, err
	}
	return f.entryFile.ReadAt(b, at)
}

// Sync makes the last batch durable, or leaves that to who wants it so (see owedSync).
func (f *segmentFile) Sync() error {
	// A batch that goes beyond the file's size is its last: the library lists the file as
	// full, and goes on to the next, as soon as this returns.
	if f.named && f.owed != nil && f.owed.wanted && f.end <= SegmentSize {
		f.owed.file = f
		return nil
	}
	if f.named {
		return f.flush(dataSync)
	}
	if err := f.flush((*os.File).Sync); err != nil {
		return err
	}
	f.named = true
	return syncDir(f.dir)
}

// flush writes the last batch, and then syncs.
func (f *segmentFile) flush(sync func(*os.File) error) error {
	if err := f.write(); err != nil {
		return err
	}
	return sync(f.File)
}

// complete lets go of what it takes to append to a file whose last batch is synced. The library goes on reading it.
// It keeps no more room than it needs: after each entry that has to give way to another leader's there is a new file,
// and on a disk of some gigabytes hundreds of elections in a row would leave nothing.
func (f *segmentFile) complete() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unwritten {
		return // its sync is still to come
	}
	if f.end > 0 {
		_ = f.Truncate(f.end) // it may be gone already
	}
	f.buf = nil
	_ = f.direct.Close() // also of nil
}

// Close waits for a write that is under way. The data directory is let go of next, and no page
// cache would keep that write from landing on what another process has written since.
func (f *segmentFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.direct.Close()
	return f.File.Close()
}
