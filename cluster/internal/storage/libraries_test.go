package storage

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"
)

// These tests check assumptions about the log stores that no other test would notice a change of.
// docs/internals/storage-libraries.md lists all assumptions.

// raft-wal lists a segment as sealed as soon as its last append returns, so that batch must be durable by then.
// segmentFile recognizes the batch only by its end. The small entries approach SegmentSize in each alignment.
func TestSealingBatchIsNeverDeferred(t *testing.T) {
	t.Parallel()
	for room := 400; room < 480; room += 16 {
		dir := t.TempDir()
		deferred := appendAcrossSegments(t, dir, room)

		segments := files(t, dir, "wal/*.wal")
		var next int
		_, err := fmt.Sscanf(filepath.Base(segments[len(segments)-1]), "%d-", &next)
		if err != nil || len(segments) != 2 {
			t.Fatalf("got the segments %q, want two that are named after their first index: %v", segments, err)
		}
		sealing := next - 1
		if deferred[sealing] || !deferred[sealing-1] {
			t.Errorf("entry %d sealed the segment, and should be the first whose fsync is no longer deferred: %v", sealing, deferred)
		}
	}
}

// resync takes the last name for the newest segment, although its first index may have more digits.
func TestSegmentNamesSortByIndex(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := openTestLog(t, dir, false)
	defer func() { _ = w.Close() }()
	store := func(index uint64, size int) []string {
		if err := w.StoreLog(&raft.Log{Index: index, Data: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
		return files(t, dir, "wal/*.wal")
	}

	oldest := store(98, 0)[0]
	store(99, SegmentSize)
	if segments := store(100, 0); len(segments) != 2 || segments[0] != oldest {
		t.Errorf("got the segments %q, want %s and then another", segments, oldest)
	}
}

// appendAcrossSegments appends an entry that is room bytes shorter than a segment, and then empty ones, as a leader
// does. It returns by index whether the segment left the entry's fsync to its caller.
func appendAcrossSegments(t *testing.T, dir string, room int) map[int]bool {
	t.Helper()
	deferral := &syncDeferral{requested: true}
	w, err := openWAL(dir, false, walFS{deferral: deferral, fail: func(err error) { t.Error(err) }}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = w.Close() }()

	deferred := map[int]bool{}
	data := make([]byte, SegmentSize-room)
	for index := 1; index <= 20; index++ {
		deferral.file = nil
		err := w.StoreLog(&raft.Log{Index: uint64(index), Data: data})
		if err == nil && deferral.file != nil {
			deferred[index] = true
			err = deferral.file.flush(dataSync)
		}
		if err != nil {
			t.Fatal(err)
		}
		data = nil
	}
	return deferred
}

// A corrupt segment list can make any segment look like a leftover, so raft-wal must leave the deletion to walFS.
func TestOpeningTheLogDeletesNoSegment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_ = openTestLog(t, dir, false).Close()
	unlisted := filepath.Join(dir, walName, segment.FileName(types.SegmentInfo{BaseIndex: 7, ID: 7}))
	if err := os.WriteFile(unlisted, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	w, err := openWAL(dir, true, walFS{fail: func(err error) { t.Error(err) }}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = w.Close() }()
	if _, err := os.Stat(unlisted); err != nil || !slices.Equal(w.unlisted, []string{unlisted}) {
		t.Errorf("the segments to delete later are %q, want %s: %v", w.unlisted, unlisted, err)
	}
}

// checksumStore passes every batch in the same buffer.
func TestStoresCopyTheirEntries(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		s := newDir(t, store).open()
		defer func() { _ = s.Close() }()
		data := []byte("entry")
		if err := s.checksummed.log.StoreLogs([]*raft.Log{{Index: 1, Data: data}}); err != nil {
			t.Fatal(err)
		}
		clear(data)

		var got raft.Log
		if err := s.checksummed.log.GetLog(1, &got); err != nil || !bytes.Equal(got.Data, []byte("entry")) {
			t.Errorf("got %q, %v", got.Data, err)
		}
	})
}

// raft-boltdb deletes from the lowest index, so a crash between two transactions would leave a gap before the suffix.
func TestBoltDeletionIsAtomic(t *testing.T) {
	t.Parallel()
	s := newDir(t, LogStoreBolt).open()
	defer func() { _ = s.Close() }()
	lastTransaction := func() (id int) {
		err := databaseOf(s.bolt).View(func(tx *bbolt.Tx) error {
			id = tx.ID()
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return id
	}
	const last = 2 * deleteChunk
	var logs []*raft.Log
	for index := uint64(1); index <= last; index++ {
		logs = append(logs, &raft.Log{Index: index})
	}
	if err := s.Log.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}

	before := lastTransaction()
	err := s.Log.DeleteRange(2, last)
	if got := lastTransaction() - before; err != nil || got != 1 {
		t.Errorf("deleting a suffix took %d transactions, want 1: %v", got, err)
	}
}
