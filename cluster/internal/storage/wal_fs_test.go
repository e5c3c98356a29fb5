package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// An error that raft-wal would only log is reported as a storage fault.
func TestRotationErrorIsAStorageFault(t *testing.T) {
	t.Parallel()
	var failed []error
	fail := func(err error) { failed = append(failed, err) }
	gone := filepath.Join(t.TempDir(), "gone")
	if _, err := (walFS{FS: walfs.New(), fail: fail, tail: new(*segmentFile)}).Create(gone, "1.wal", 1<<20); err == nil {
		t.Fatal("Create succeeded in a missing directory")
	}
	m := &walMeta{fail: fail}
	if err := m.CommitState(types.PersistentState{}); err == nil {
		t.Fatal("CommitState succeeded without a database")
	}
	if len(failed) != 2 || !strings.Contains(failed[0].Error(), gone) {
		t.Fatalf("got faults %v, want two, the first naming %s", failed, gone)
	}
}

// openTestLog opens the segments of a data directory. A storage fault fails the test.
func openTestLog(t *testing.T, dir string, exists bool) *wal.WAL {
	t.Helper()
	w, err := openWAL(dir, exists, walFS{fail: func(err error) { t.Error(err) }}, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	if err := w.removeUnlisted(); err != nil {
		t.Fatal(err)
	}
	return w.WAL
}

// Entries are read correctly, from the tail segment and from sealed ones, at every length near the limits
// that decide how much of the file is read.
func TestEntriesOfEveryLength(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := openTestLog(t, dir, false)
	defer w.Close()
	var lengths []int
	for _, around := range []int{shortReadSize, walReadSize} {
		for n := around - 80; n <= around+8; n++ {
			lengths = append(lengths, n)
		}
	}
	lengths = append(lengths, 0, 1, 1<<20)
	content := func(i int) []byte {
		return bytes.Repeat([]byte{byte(i), 0, 0, 0, 0, 0, 1, 0}, lengths[i%len(lengths)]/8+1)[:lengths[i%len(lengths)]]
	}
	total := 4 * len(lengths) // more than one file
	for i := range total {
		if err := w.StoreLog(&raft.Log{Index: uint64(i + 1), Data: content(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if segs := files(t, dir, "wal/*.wal"); len(segs) < 2 {
		t.Fatalf("segments: %v", segs)
	}
	for i := range total {
		var l raft.Log
		if err := w.GetLog(uint64(i+1), &l); err != nil || !bytes.Equal(l.Data, content(i)) {
			t.Fatalf("entry %d: wrote %d bytes, read %d, %v", i+1, len(content(i)), len(l.Data), err)
		}
	}
}

// Each truncation of a conflicting suffix starts a new segment. The old segments keep their entries and
// occupy no more space than those need.
func TestTruncationsDoNotFillTheDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := openTestLog(t, dir, false)
	last := uint64(0)
	for i := range 20 {
		var logs []*raft.Log
		for range 10 {
			last++
			logs = append(logs, &raft.Log{Index: last, Term: uint64(i), Data: fmt.Append(nil, last)})
		}
		if err := w.StoreLogs(logs); err != nil {
			t.Fatal(err)
		}
		if i%5 == 4 {
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			w = openTestLog(t, dir, true)
		}
		if err := w.DeleteRange(last-1, last); err != nil {
			t.Fatal(err)
		}
		last -= 2
	}
	defer func() { _ = w.Close() }()
	used := int64(0)
	all := files(t, dir, "wal/*.wal")
	for _, name := range all {
		var st unix.Stat_t
		if err := unix.Stat(name, &st); err != nil {
			t.Fatal(err)
		}
		used += st.Blocks * 512
	}
	if len(all) < 20 || used > 2*SegmentSize {
		t.Errorf("%d files take %d MiB", len(all), used>>20)
	}
	for range 2 {
		for i := uint64(1); i <= last; i++ {
			var l raft.Log
			if err := w.GetLog(i, &l); err != nil || string(l.Data) != fmt.Sprint(i) {
				t.Fatalf("entry %d: %q, %v", i, l.Data, err)
			}
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		w = openTestLog(t, dir, true)
	}
}

// Deleting a segment need not be durable: one that reappears after a power cut is deleted again.
func TestDeletedSegmentsMayReappear(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := openTestLog(t, dir, false)
	for i := range uint64(20) { // each round starts a new segment
		if err := errors.Join(
			w.StoreLogs([]*raft.Log{{Index: i + 1, Data: fmt.Append(nil, i+1)}, {Index: i + 2}}),
			w.DeleteRange(i+2, i+2),
		); err != nil {
			t.Fatal(err)
		}
	}
	all := files(t, dir, "wal/*.wal")
	kept := filepath.Join(dir, "kept")
	if err := os.CopyFS(kept, os.DirFS(filepath.Join(dir, "wal"))); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(w.DeleteRange(1, 18), w.Close()); err != nil {
		t.Fatal(err)
	}
	left := files(t, dir, "wal/*.wal")
	if len(all) < 20 || len(left) > 4 {
		t.Fatalf("%d segments before the deletion, %d after", len(all), len(left))
	}
	for _, name := range all {
		if !slices.Contains(left, name) {
			if err := os.Rename(filepath.Join(kept, filepath.Base(name)), name); err != nil {
				t.Fatal(err)
			}
		}
	}
	w = openTestLog(t, dir, true)
	defer w.Close()
	if again := files(t, dir, "wal/*.wal"); !slices.Equal(again, left) {
		t.Errorf("got segments %q, want %q", again, left)
	}
	for i := uint64(19); i <= 20; i++ {
		var l raft.Log
		if err := w.GetLog(i, &l); err != nil || string(l.Data) != fmt.Sprint(i) {
			t.Errorf("entry %d: %q, %v", i, l.Data, err)
		}
	}
}
