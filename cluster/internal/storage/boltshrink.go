package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// copyBatchBytes is about how much one transaction of a shrink copies.
const copyBatchBytes = 4 << 20

var errLogChanged = errors.New("entries were deleted during the copy")

// boltLog is a bbolt store whose file can be replaced while the node runs. bbolt reuses free pages
// but never returns them to the file system, so a file that once held a long log shrinks only by a copy.
type boltLog struct {
	mu sync.RWMutex // held shared by reads and appends, exclusively to delete and to replace db
	db *raftboltdb.BoltStore
	// deletions tells a copy that it may be stale. Raft deletes an entry before it overwrites it.
	deletions uint64
	// broken fails every write after a replacement that may not be durable: a power cut could bring the
	// old file back.
	broken error
}

func (b *boltLog) FirstIndex() (uint64, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.db.FirstIndex()
}

func (b *boltLog) LastIndex() (uint64, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.db.LastIndex()
}

func (b *boltLog) GetLog(index uint64, out *raft.Log) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.db.GetLog(index, out)
}

func (b *boltLog) StoreLog(log *raft.Log) error { return b.StoreLogs([]*raft.Log{log}) }

func (b *boltLog) StoreLogs(logs []*raft.Log) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.broken != nil {
		return b.broken
	}
	return b.db.StoreLogs(logs)
}

func (b *boltLog) DeleteRange(lo, hi uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deletions++
	return b.db.DeleteRange(lo, hi)
}

func (b *boltLog) Get(k []byte) ([]byte, error) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.db.Get(k)
}

func (b *boltLog) Set(k, v []byte) error {
	return b.write(func(db *raftboltdb.BoltStore) error { return db.Set(k, v) })
}

// write calls f with the open file, which is not replaced meanwhile.
func (b *boltLog) write(f func(*raftboltdb.BoltStore) error) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	if b.broken != nil {
		return b.broken
	}
	return f(b.db)
}

// current returns the open file, and how many deletions it has completed.
func (b *boltLog) current() (*raftboltdb.BoltStore, uint64) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.db, b.deletions
}

// ShrinkBolt replaces the bbolt file by a compact copy if more than half of it, and more than slack
// bytes, are free pages. Appends continue during the copy and wait only for its last few entries.
// The old file is complete until the rename, and the new one from then on.
func (s *Store) ShrinkBolt(ctx context.Context, slack uint64) error {
	b := s.boltLog
	if b == nil {
		return nil
	}
	old, deletions := b.current()
	freeBytes := uint64(old.Stats().FreeAlloc)
	if freeBytes <= max(slack, s.LogFileBytes()/2) {
		return nil
	}

	path := filepath.Join(s.dir, boltName)
	if err := os.Remove(path + TmpSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	next, err := raftboltdb.New(raftboltdb.Options{Path: path + TmpSuffix, BoltOptions: boltOptions()})
	defer func() {
		// Dispose of whichever file is not in use in the end.
		if inUse, _ := b.current(); inUse == next {
			_ = old.Close() // frees the disk space, which may take a while
			return
		}
		if next != nil {
			_ = next.Close()
		}
		_ = os.Remove(path + TmpSuffix)
	}()
	if err != nil {
		return err
	}

	// A failure before the rename, such as a full disk, leaves the node's data intact, so it is not a
	// storage fault.
	err = s.guard.try(opCopyBolt, func() error {
		// The second pass copies what was appended during the first.
		return errors.Join(copyNewEntries(ctx, next, old), copyNewEntries(ctx, next, old))
	})
	if err != nil {
		return fmt.Errorf("copy %s: %w", path, err)
	}

	// The exclusive lock keeps out all writes, so the last pass completes the copy.
	return s.guard.try(opReplaceBolt, func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.deletions != deletions {
			return errLogChanged
		}
		if err := errors.Join(copyNewEntries(ctx, next, old), copyStable(next, old)); err != nil {
			return fmt.Errorf("copy %s: %w", path, err)
		}

		if err := os.Rename(path+TmpSuffix, path); err != nil {
			return err
		}
		b.db = next
		b.broken = atomicfile.SyncDir(s.dir)
		return b.broken
	})
}

// copyNewEntries appends to dst the entries that src has beyond dst's last, checksums included.
func copyNewEntries(ctx context.Context, dst, src raft.LogStore) error {
	first, err1 := src.FirstIndex()
	last, err2 := src.LastIndex()
	copied, err3 := dst.LastIndex()
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}

	for index := max(first, copied+1); index <= last; {
		var batch []*raft.Log
		for size := uint64(0); index <= last && size < copyBatchBytes; index++ {
			entry := new(raft.Log)
			if err := src.GetLog(index, entry); err != nil {
				return fmt.Errorf("log entry %d: %w", index, err)
			}
			batch = append(batch, entry)
			size += entrySize(entry)
		}
		if err := errors.Join(ctx.Err(), dst.StoreLogs(batch)); err != nil {
			return err
		}
	}
	return nil
}

// copyStable copies the stable store values that src has, checksums included.
func copyStable(dst, src keyValues) error {
	for _, k := range stableKeys {
		v, err := src.Get(k)
		if err == nil {
			err = dst.Set(k, v)
		}
		if !okOrNotFound(err) {
			return err
		}
	}
	return nil
}
