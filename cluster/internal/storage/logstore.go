package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// Where a node keeps its log. Raft's term and vote are in the bolt file in either
// case, and so is a word on where the log is, which alone decides.
const (
	LogStoreBolt = "bolt" // in raft.db: each append is two syncs
	LogStoreWAL  = "wal"  // in segment files: each append is one sync
)

const (
	walName       = "wal"
	segmentSuffix = ".wal"   // of the library's files
	SegmentSize   = 16 << 20 // bytes; preallocated, and deleted as a whole
)

// keyLogStore says in the stable store where the log is; missing = bolt.
var keyLogStore = []byte("HoldfastLogStore")

// recordedLogStore is where the log of this directory is.
func (s *Store) recordedLogStore() (string, error) {
	v, err := s.sealed.Get(keyLogStore)
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound):
		return LogStoreBolt, nil
	case err != nil:
		return "", err
	case string(v) != LogStoreBolt && string(v) != LogStoreWAL:
		return "", fmt.Errorf("log store %q: %w", v, errNewer)
	}
	return string(v), nil
}

// openLog opens the log where it is: a changed default must stop no node. What an interrupted
// conversion left in the other place is deleted, but not from a directory without an
// identity, which nobody has converted: it may be another's, or lack a file that will be put back.
func (s *Store) openLog(exists bool, lg hclog.Logger) error {
	have, err := s.recordedLogStore()
	if err != nil {
		return damaged(filepath.Join(s.dir, boltName), err)
	}
	if have == LogStoreBolt {
		if !exists {
			return nil
		}
		return removeSegments(s.dir)
	}
	s.early.owed = &owedSync{}
	if s.wal, err = openWAL(s.dir, exists, s.early.owed, s.guard.trip, lg); err != nil {
		return err
	}
	s.sealed.log = s.wal
	if !exists {
		return nil
	}
	return clearLog(s.bolt)
}

// removeSegments deletes the log's files and, unless something else is in it or mounted there, their
// directory.
func removeSegments(dir string) error {
	sub := filepath.Join(dir, walName)
	entries, err := os.ReadDir(sub)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if name := e.Name(); name == metadb.FileName || filepath.Ext(name) == segmentSuffix {
			err = errors.Join(err, os.Remove(filepath.Join(sub, name)))
		}
	}
	_ = os.Remove(sub)
	return err
}

// openWAL opens the segment files below dir, or makes the first one where the
// directory is new. They report to fail what goes wrong behind raft's back, and leave
// syncs to owed, which may be nil, where it wants them.
func openWAL(dir string, exists bool, owed *owedSync, fail func(error), lg hclog.Logger) (*wal.WAL, error) {
	sub := filepath.Join(dir, walName)
	meta := filepath.Join(sub, metadb.FileName)
	_, err := os.Stat(meta)
	switch {
	case err == nil:
		if err := checkBolt(meta, metadb.MetaBucket, metadb.StableBucket); err != nil {
			return nil, damaged(meta, err)
		}
		// The list of files may be newer than the one on the disk (see rewriteUnsynced), and no mark tells:
		// what is acknowledged next would be in a file that is not listed after a power cut.
		if err := rewrite(meta); err != nil {
			return nil, fmt.Errorf("write %s anew: %w", meta, err)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case exists:
		if files, err := os.ReadDir(sub); err == nil && len(files) == 0 || errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s is empty, and the log was there: if it is on a disk of its own, mount that and start the node again; delete nothing unless it is lost for good", sub)
		}
		return nil, damaged(meta, errors.New("it is missing"))
	}
	if err := makeDataDir(sub); err != nil {
		return nil, err
	}
	if err := syncDir(dir); err != nil {
		return nil, err
	}
	opened := &atomic.Bool{}
	state, filer := &walMeta{fail: fail}, segment.NewFiler(sub, walFS{FS: walfs.New(), owed: owed, fail: fail, opened: opened, tail: new(*segmentFile)})
	var w *wal.WAL
	if err = reopenTail(state, sub, filer); err == nil {
		w, err = wal.Open(sub, wal.WithSegmentSize(SegmentSize), wal.WithLogger(lg),
			wal.WithMetaStore(state), wal.WithSegmentFiler(filer))
	}
	if err != nil {
		_ = state.Close() // the library leaves it open, and locked, where it fails
	}
	switch {
	case errors.Is(err, types.ErrCorrupt), errors.Is(err, fs.ErrNotExist), refusedBySystem(err):
		return nil, damaged(sub, err)
	case err != nil:
		return nil, fmt.Errorf("open the log in %s: %w", sub, err)
	}
	opened.Store(true)
	return w, nil
}

// clearLog deletes every entry of a log, lowest first.
func clearLog(log raft.LogStore) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	for ; first+deleteChunk <= last; first += deleteChunk {
		if err := log.DeleteRange(first, first+deleteChunk-1); err != nil {
			return err
		}
	}
	return log.DeleteRange(first, last)
}
