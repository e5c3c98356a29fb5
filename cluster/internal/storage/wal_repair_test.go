package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// After a crash between the last write to a full segment and the listing of the next one, the log is intact
// and accepts appends, whether or not that write was torn.
func TestCrashDuringSegmentRotation(t *testing.T) {
	t.Parallel()
	for _, torn := range []bool{false, true} {
		t.Run(fmt.Sprintf("torn=%v", torn), func(t *testing.T) {
			dir := t.TempDir()
			write := func(w *wal.WAL, from, to uint64) {
				t.Helper()
				var logs []*raft.Log
				for i := from; i <= to; i++ {
					logs = append(logs, &raft.Log{Index: i, Term: 1, Data: make([]byte, 1<<20)})
				}
				if err := w.StoreLogs(logs); err != nil {
					t.Fatal(err)
				}
			}
			w := openTestLog(t, dir, false)
			write(w, 5, 12)
			if err := w.DeleteRange(5, 6); err != nil {
				t.Fatal(err)
			}
			_ = w.Close()
			meta := filepath.Join(dir, walName, metadb.FileName)
			before, err := os.ReadFile(meta)
			if err != nil {
				t.Fatal(err)
			}
			w = openTestLog(t, dir, true)
			write(w, 13, 24) // more than a segment holds
			write(w, 25, 25) // waits for the rotation
			_ = w.Close()
			segments := files(t, filepath.Join(dir, walName), "*.wal")
			slices.Sort(segments)
			if len(segments) != 2 {
				t.Fatalf("files: %q", segments)
			}
			if err := os.Remove(segments[1]); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(meta, before, 0o600); err != nil {
				t.Fatal(err)
			}
			last := uint64(24)
			if torn {
				last = 12
				f, err := os.OpenFile(segments[0], os.O_RDWR, 0)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := f.WriteAt(make([]byte, 4096), 15<<20); err != nil { // a page of the last batch
					t.Fatal(err)
				}
				_ = f.Close()
			}
			for range 2 { // the repair is permanent
				w = openTestLog(t, dir, true)
				first, err1 := w.FirstIndex()
				got, err2 := w.LastIndex()
				if err1 != nil || err2 != nil || first != 7 || got != last {
					t.Fatalf("entries %d to %d (%v %v), want 7 to %d", first, got, err1, err2, last)
				}
				for i := first; i <= last; i++ {
					var l raft.Log
					if err := w.GetLog(i, &l); err != nil || l.Index != i || len(l.Data) != 1<<20 {
						t.Fatalf("entry %d: %v", i, err)
					}
				}
				last++
				write(w, last, last)
				_ = w.Close()
			}
		})
	}
}

// raft-wal lists a segment before it creates the file. After a crash in between, the log is intact and accepts appends.
func TestCrashBeforeAListedSegmentIsCreated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	w := openTestLog(t, dir, false)
	err := errors.Join(
		w.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}),
		w.DeleteRange(2, 2), // starts a new segment
		w.Close())
	segments := files(t, dir, "wal/*.wal")
	if err != nil || len(segments) != 2 {
		t.Fatalf("got the segments %q, want two: %v", segments, err)
	}
	if err := os.Remove(segments[1]); err != nil {
		t.Fatal(err)
	}

	w = openTestLog(t, dir, true)
	if err := errors.Join(w.StoreLog(&raft.Log{Index: 2, Term: 2}), w.Close()); err != nil {
		t.Fatal(err)
	}

	w = openTestLog(t, dir, true)
	defer func() { _ = w.Close() }()
	for index := uint64(1); index <= 2; index++ {
		var entry raft.Log
		if err := w.GetLog(index, &entry); err != nil || entry.Term != index {
			t.Errorf("entry %d has term %d, %v", index, entry.Term, err)
		}
	}
}
