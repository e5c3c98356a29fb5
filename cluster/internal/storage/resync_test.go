package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"golang.org/x/sys/unix"
)

// What a node wrote and perhaps never synced, because it was killed in between, is written
// anew when it starts: raft would acknowledge it. Its mark tells that there is something.
func TestWhatMayNotBeDurableIsWrittenAnew(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			tn := usedDirIn(t, store)
			open := func(fail error) (renewed bool, err error) {
				tn.Hook = func(op Op, _ uint64, _ bool) error {
					if op != opResync {
						return nil
					}
					renewed = true
					return fail
				}
				err = tn.tryOpen()
				return renewed, err
			}
			if renewed, err := open(nil); renewed || err != nil {
				t.Fatalf("after a clean end: renewed %v, %v", renewed, err)
			}
			m, err := openMark(tn.Dir)
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(m.stored(m.last-1), m.close()); err != nil {
				t.Fatal(err)
			}
			if _, err := open(errors.New("input/output error")); err == nil || !strings.Contains(err.Error(), tn.Dir) {
				t.Errorf("it opens although that fails: %v", err)
			}
			for _, want := range []bool{true, false} { // the second time the mark has caught up
				if renewed, err := open(nil); renewed != want || err != nil {
					t.Errorf("renewed %v, want %v; %v", renewed, want, err)
				}
			}
		})
	}
}

// The newest file of the log is among what is written anew, whatever the directory is called.
func TestNewestLogFileIsWrittenAnew(t *testing.T) {
	t.Parallel()
	tn := usedDirIn(t, LogStoreWAL)
	dir := filepath.Join(t.TempDir(), "a[1]")
	if err := os.Rename(tn.Dir, dir); err != nil {
		t.Fatal(err)
	}
	tn.Dir = dir
	m, err := openMark(dir)
	if err != nil {
		t.Fatal(err)
	}
	all, err := os.ReadDir(filepath.Join(dir, walName))
	if err != nil {
		t.Fatal(err)
	}
	newest := filepath.Join(dir, walName, all[len(all)-2].Name()) // behind them is the list
	long := time.Now().Add(-time.Hour)
	if err := errors.Join(m.stored(m.last-1), m.close(), os.Chtimes(newest, long, long)); err != nil {
		t.Fatal(err)
	}
	s := tn.open()
	defer s.Close()
	if st, err := os.Stat(newest); err != nil || time.Since(st.ModTime()) > time.Minute {
		t.Errorf("%s was not written: %v", newest, err)
	}
}

func TestRewriteChangesNothing(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "file")
	content := bytes.Repeat([]byte("holdfast"), 1500)
	copy(content[4096:], make([]byte, 4096)) // a page that was never written
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := rewrite(path); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes became %d others, %v", len(content), len(got), err)
	}
}

// A process that is killed while it lists a new log file leaves a list that was written and not
// synced. What is acknowledged next is in that file, and must not be lost with the power.
func TestListOfLogFilesIsDurableBeforeItIsUsed(t *testing.T) {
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
	must(w.DeleteRange(10, 10)) // the first of its lists is shorter
	write(w, 10, 10, 1)
	list := filepath.Join(dir, walName, metadb.FileName)
	old, err := os.ReadFile(list)
	must(err)
	segments := files(t, dir, "wal/*.wal")
	must(w.DeleteRange(8, 10)) // another leader has others, which go into a new file
	must(w.Close())
	killed, err := os.ReadFile(list)
	must(err)
	for _, name := range files(t, dir, "wal/*.wal") {
		if !slices.Contains(segments, name) {
			must(os.Remove(name)) // it would have been made next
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
			t.Errorf("entry %d of %d is of term %d, %v", i, last, l.Term, err)
		}
	}
}

// A node that was killed between the term of its vote and the candidate has voted for nobody that it
// knows: raft would take the candidate of the vote before.
func TestHalfAVoteIsNobodys(t *testing.T) {
	t.Parallel()
	tn := usedDir(t)
	vote := func(writes ...func(*sealedStore) error) string {
		t.Helper()
		s := tn.open()
		cand, err := s.sealed.Get(keyLastVoteCand)
		for _, write := range writes {
			err = errors.Join(err, write(s.sealed))
		}
		if err := errors.Join(err, s.Close()); err != nil {
			t.Fatal(err)
		}
		return string(cand)
	}
	term := func(n uint64) func(*sealedStore) error {
		return func(s *sealedStore) error { return s.SetUint64(keyLastVoteTerm, n) }
	}
	candidate := func(s *sealedStore) error { return s.Set(keyLastVoteCand, []byte("n2")) }
	own := vote()
	if again := vote(term(98)); own == "" || again != own {
		t.Fatalf("the vote was for %q, and is for %q", own, again)
	}
	if got := vote(term(99), candidate); got != string(noCandidate) {
		t.Errorf("half a vote is for %q", got)
	}
	if got := vote(); got != "n2" {
		t.Errorf("a whole vote is for %q", got)
	}
}

// A disk that is full or gone for a moment is no reason to delete what is on it.
func TestFullDiskIsNoDamage(t *testing.T) {
	t.Parallel()
	for _, why := range []error{unix.ENOSPC, unix.EIO} {
		tn := usedDir(t)
		tn.Hook = func(op Op, _ uint64, _ bool) error {
			if op == opOpenBolt {
				return why
			}
			return nil
		}
		err := tn.tryOpen()
		if err == nil || !errors.Is(err, why) || !strings.Contains(err.Error(), "delete nothing") || strings.Contains(err.Error(), "damaged") {
			t.Error(err)
		}
	}
	// Nor is a log that cannot be opened: here a file of it is in a place that does not answer.
	dir := t.TempDir()
	if err := openTestLog(t, dir, false).Close(); err != nil {
		t.Fatal(err)
	}
	name := files(t, dir, "wal/*.wal")[0]
	if err := errors.Join(os.Remove(name), os.Symlink(name, name)); err != nil {
		t.Fatal(err)
	}
	_, err := openWAL(dir, true, nil, func(err error) { t.Error(err) }, hclog.NewNullLogger())
	if !errors.Is(err, unix.ELOOP) || !strings.Contains(err.Error(), "delete nothing") || strings.Contains(err.Error(), "damaged") {
		t.Error(err)
	}
}
