package storage

import (
	"cmp"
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

	"github.com/holdfast-lock/holdfast/internal/atomicfile"
)

// The log stores. Raft's term and vote are in raft.db in either case, along with the key that alone decides
// which store holds the log.
const (
	LogStoreBolt = "bolt" // in raft.db: two fsyncs per append
	LogStoreWAL  = "wal"  // in segment files: one fsync per append
)

const (
	// SegmentSize is the size of a raft-wal segment in bytes. A segment is preallocated, and deleted as a whole.
	SegmentSize   = 16 << 20
	segmentSuffix = ".wal"
)

// keyLogStore is the stable store key that names the log store. If it is missing, the log is in bbolt.
var keyLogStore = []byte("HoldfastLogStore")

// recordedLogStore returns the store that holds this directory's log.
func (s *Store) recordedLogStore() (string, error) {
	v, err := s.checksummed.Get(keyLogStore)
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

// openLog opens the recorded log store, whatever the options say: a changed default must not stop a node.
//
// It fails if the store is behind the watermark, and reports whether it is ahead. Nothing is deleted before that
// check: one flipped bit in raft.db or in the segment list can make the whole log look like a leftover.
//
// It then deletes what an interrupted migration left in the other store, but only if node.json exists (hasIdentity).
// A directory without that file was never migrated. It may belong to another program, or the file may be
// restored later.
func (s *Store) openLog(hasIdentity bool, lg hclog.Logger) (ahead bool, err error) {
	recorded, err := s.recordedLogStore()
	if err != nil {
		return false, openError(filepath.Join(s.dir, boltName), err)
	}
	if recorded == LogStoreWAL {
		s.async.deferral = &syncDeferral{}
		files := walFS{deferral: s.async.deferral, fail: s.guard.trip, sparse: s.sparse}
		s.wal, err = openWAL(s.dir, hasIdentity, files, lg)
		if err != nil {
			return false, err
		}
		s.checksummed.log = s.wal
	}

	err = s.guard.try(opCheckWatermark, func() (err error) {
		ahead, err = s.watermark.check(s.checksummed)
		return err
	})
	if err != nil || !hasIdentity {
		return ahead, err
	}

	if recorded == LogStoreBolt {
		return ahead, removeSegments(s.dir)
	}
	return ahead, cmp.Or(s.wal.removeUnlisted(), clearLog(s.bolt))
}

// walLog is an open raft-wal.
type walLog struct {
	*wal.WAL
	segments fileSet
	unlisted []string // segment files that were not in the segment list when it was opened
}

func (w *walLog) removeUnlisted() error {
	for _, path := range w.unlisted {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// removeSegments deletes raft-wal's files. It also removes their directory, unless that holds other files
// or is a mount point.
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

// openWAL opens the segment files under dir, or creates the first one unless mustExist is set. Errors that
// raft-wal does not return to raft are passed to files.fail. If files.deferral is not nil, it can take over fsyncs.
// openWAL sets the state of files itself.
func openWAL(dir string, mustExist bool, files walFS, lg hclog.Logger) (*walLog, error) {
	sub := filepath.Join(dir, walName)
	meta := filepath.Join(sub, metadb.FileName)
	_, err := os.Stat(meta)
	switch {
	case err == nil:
		if err := verifyBolt(meta, forWriting, metadb.MetaBucket, metadb.StableBucket); err != nil {
			return nil, openError(meta, err)
		}
		// The segment list in the page cache may be newer than the one on disk (see resync), and the
		// watermark does not cover it. The next entries would then go to a segment that is not listed after
		// a power cut.
		if err := rewrite(meta); err != nil {
			return nil, fmt.Errorf("rewrite %s: %w", meta, err)
		}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case mustExist:
		files, err := os.ReadDir(sub)
		isEmpty := err == nil && len(files) == 0
		if isEmpty || errors.Is(err, fs.ErrNotExist) {
			return nil, explainedError{fmt.Errorf("%s should hold the log but is empty: if it is on a separate disk, "+
				"mount it and restart the node; delete nothing; if that disk is lost, and %s", sub, Remedy)}
		}
		return nil, openError(meta, errMissing)
	}

	if err := makeDataDir(sub); err != nil {
		return nil, err
	}
	if err := atomicfile.SyncDir(dir); err != nil {
		return nil, err
	}

	files.FS = walfs.New()
	files.opened = new(atomic.Bool)
	files.tail = new(*segmentFile)
	files.segments = new(fileSet)
	segmentList := &walMeta{fail: files.fail}
	w := &walLog{}
	err = repairTail(segmentList, sub, segment.NewFiler(sub, files))
	if err == nil {
		files.unlisted = &w.unlisted // openLog deletes them, once it has checked the watermark
		files.segments = &w.segments // without the segment that the repair has replaced
		w.WAL, err = wal.Open(sub, wal.WithSegmentSize(SegmentSize), wal.WithLogger(lg),
			wal.WithMetaStore(segmentList), wal.WithSegmentFiler(segment.NewFiler(sub, files)))
	}
	if err != nil {
		_ = segmentList.Close() // raft-wal leaves it open and locked when it fails
		return nil, openError(sub, err)
	}

	files.opened.Store(true)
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
