//go:build integration

package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
)

// A process that is killed while it adds a segment leaves a segment list that is written but not synced.
// The next acknowledged entries are in that segment and must survive a power cut.
func TestSegmentListIsDurableBeforeUse(t *testing.T) {
	t.Parallel()
	d := newCutDisk(t)
	dir := filepath.Join(d.mount, "n1")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(w *wal.WAL, from, to, term uint64) {
		t.Helper()
		for i := from; i <= to; i++ {
			must(w.StoreLog(&raft.Log{Index: i, Term: term}))
		}
	}
	must(os.Mkdir(dir, 0o700))
	w := openTestLog(t, dir, false)
	write(w, 1, 10, 1)
	must(w.DeleteRange(10, 10)) // the very first segment list is a shorter file
	write(w, 10, 10, 1)
	list := filepath.Join(dir, walName, metadb.FileName)
	old, err := os.ReadFile(list)
	must(err)
	segments := files(t, dir, "wal/*.wal")
	must(w.DeleteRange(8, 10)) // a conflict with a new leader starts a new segment
	must(w.Close())
	killed, err := os.ReadFile(list)
	must(err)
	for _, name := range files(t, dir, "wal/*.wal") {
		if !slices.Contains(segments, name) {
			must(os.Remove(name)) // the process died before creating it
		}
	}
	f, err := os.OpenFile(list, os.O_RDWR, 0)
	must(err)
	_, err = f.WriteAt(old, 0)
	must(errors.Join(err, f.Sync()))
	_, err = f.WriteAt(killed, 0)
	must(errors.Join(err, f.Close()))

	w = openTestLog(t, dir, true)
	write(w, 8, 9, 2)
	d.cut(func() { must(w.Close()) })
	w = openTestLog(t, dir, true)
	defer func() { _ = w.Close() }()
	last, err := w.LastIndex()
	must(err)
	for i := uint64(1); i <= 9; i++ {
		var l raft.Log
		if err := w.GetLog(i, &l); err != nil || l.Term != 1+i/8 || last != 9 {
			t.Errorf("entry %d of %d has term %d, %v", i, last, l.Term, err)
		}
	}
}
