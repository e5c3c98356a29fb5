package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// rewriteUnsynced makes durable what was written before the process ended, and perhaps not synced. Raft
// takes all that it finds in its log for that, and would acknowledge it. To sync alone is
// not enough: after a sync that failed the kernel takes the pages for clean. So what is there is
// written once more. The list of the log's files was when it was opened.
func (s *Store) rewriteUnsynced() error {
	if err := s.doubtVote(); err != nil {
		return err
	}
	if err := rewriteBoltMeta(filepath.Join(s.dir, boltName)); err != nil {
		return err
	}
	if s.wal != nil {
		files, err := os.ReadDir(filepath.Join(s.dir, walName)) // sorted, and so by index
		if err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(f os.DirEntry) bool { return filepath.Ext(f.Name()) != segmentSuffix })
		if len(files) == 0 {
			return fmt.Errorf("%s has no file with entries", filepath.Join(s.dir, walName))
		}
		// Those before the newest were synced when it began.
		if err := rewrite(filepath.Join(s.dir, walName, files[len(files)-1].Name())); err != nil {
			return err
		}
	}
	return s.mark.catchUp(s.sealed)
}

// noCandidate is whom a node has voted for that does not know it any more.
var noCandidate = []byte("(nobody)")

// doubtVote sees to it that a vote which may have been cut in half is nobody's. Raft writes the term
// first and the candidate then: ended in between, the node would have voted for the one of an earlier
// term, and give that one its vote whatever its log lacks. Now it denies everybody in that term.
func (s *Store) doubtVote() error {
	now, err := s.sealed.reached()
	if err != nil || now.voted == 0 || s.mark.knows(now.voted) {
		return err
	}
	return s.sealed.Set(keyLastVoteCand, noCandidate)
}

// rewrite writes a file's content over itself, and syncs it. Pages of nothing but zeros are
// left alone: nothing was written there.
func rewrite(path string) error { return rewritePrefix(path, math.MaxInt64) }

// rewriteBoltMeta rewrites the two meta pages of a bbolt file. The rest is durable already: bbolt
// writes a meta page only after a successful fsync of every page it refers to.
func rewriteBoltMeta(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	meta, err := readBoltMeta(f, math.MaxInt64)
	if err != nil {
		return err
	}
	return rewritePrefix(path, 2*int64(meta.pageSize))
}

// rewritePrefix is rewrite for the first size bytes.
func rewritePrefix(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	page, zeros := make([]byte, 4096), make([]byte, 4096)
	for at := int64(0); ; at += int64(len(page)) {
		n, err := f.ReadAt(page, at)
		if !bytes.Equal(page[:n], zeros[:n]) {
			if _, err := f.WriteAt(page[:n], at); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) || err == nil && at+int64(n) >= size {
			return f.Sync()
		}
		if err != nil {
			return err
		}
	}
}
