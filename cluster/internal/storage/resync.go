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

// resync makes durable what the previous process wrote but may not have synced. Raft assumes that
// everything in its stores is durable, and would acknowledge it. An fsync alone is not enough, because the
// kernel marks pages clean after a failed fsync, so the data is written again. openWAL has already done
// that for the segment list.
func (s *Store) resync() error {
	if err := s.voidPartialVote(); err != nil {
		return err
	}
	if err := rewriteBoltMeta(filepath.Join(s.dir, boltName)); err != nil {
		return err
	}

	if s.wal != nil {
		files, err := os.ReadDir(filepath.Join(s.dir, walName)) // sorted by name, and so by index
		if err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(f os.DirEntry) bool { return filepath.Ext(f.Name()) != segmentSuffix })
		if len(files) == 0 {
			return fmt.Errorf("%s contains no segment file", filepath.Join(s.dir, walName))
		}
		// Older segments were synced before the newest was created.
		if err := rewrite(filepath.Join(s.dir, walName, files[len(files)-1].Name())); err != nil {
			return err
		}
	}

	return s.watermark.advanceTo(s.checksummed)
}

// noCandidate replaces the candidate of a voided vote. It matches no server.
var noCandidate = []byte("(nobody)")

// voidPartialVote voids a vote that may have been written only in part. Older releases write the term first and
// the candidate second. After a crash in between, the node would appear to have voted for an earlier term's
// candidate, and would grant that candidate its vote without comparing logs. With the vote voided, it
// denies every candidate in that term.
func (s *Store) voidPartialVote() error {
	stored, err := s.checksummed.currentPosition()
	if err != nil {
		return err
	}
	neverVoted := stored.voteTerm == 0
	if neverVoted || s.watermark.hasCandidate(stored.voteTerm) {
		return nil
	}
	return s.checksummed.Set(keyLastVoteCand, noCandidate)
}

// rewrite overwrites a file with its own content and fsyncs it. It skips pages that hold only zeros, to
// which nothing was written.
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
	return rewritePrefix(path, boltMetaPages*int64(meta.pageSize))
}

// rewritePrefix is rewrite for the first size bytes.
func rewritePrefix(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	page := make([]byte, 4096)
	zeros := make([]byte, 4096)
	for at := int64(0); ; at += int64(len(page)) {
		n, err := f.ReadAt(page, at)
		if !bytes.Equal(page[:n], zeros[:n]) {
			if _, err := f.WriteAt(page[:n], at); err != nil {
				return err
			}
		}

		reachedSize := err == nil && at+int64(n) >= size
		if reachedSize || errors.Is(err, io.EOF) {
			return f.Sync()
		}
		if err != nil {
			return err
		}
	}
}
