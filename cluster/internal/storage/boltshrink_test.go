package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// What raft writes between the bulk copy and the replacement of the file survives a restart.
func TestShrinkLosesNothing(t *testing.T) {
	t.Parallel()
	errFull := errors.New("no space left on device")
	for name, tc := range map[string]struct {
		meanwhile  func(*checksumStore) error
		err        error
		last, term uint64 // of the log afterwards
	}{
		"append": {func(s *checksumStore) error { return s.StoreLogs([]*raft.Log{{Index: 101, Term: 2}}) }, nil, 101, 2},
		"overwrite": {func(s *checksumStore) error {
			return errors.Join(s.DeleteRange(100, 100), s.StoreLogs([]*raft.Log{{Index: 100, Term: 2}}))
		}, errLogChanged, 100, 2},
		"failed copy": {func(*checksumStore) error { return errFull }, errFull, 100, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			cfg := newDir(t, LogStoreBolt)
			var s *Store
			cfg.Hook = func(op Op, _ uint64, after bool) error {
				if op != opCopyBolt || !after {
					return nil
				}
				must(errors.Join(s.checksummed.SetUint64(keyCurrentTerm, 7), s.checksummed.SetUint64(keyLastVoteTerm, 7), s.checksummed.Set(keyLastVoteCand, []byte("n2"))))
				return tc.meanwhile(s.checksummed)
			}
			reopen := func() { s = cfg.open() }
			reopen()
			var logs []*raft.Log
			for index := range uint64(100) {
				logs = append(logs, &raft.Log{Index: index + 1, Term: 1, Data: make([]byte, 20<<10)})
			}
			must(errors.Join(s.checksummed.StoreLogs(logs), s.checksummed.DeleteRange(1, 95)))
			must(s.checksummed.SetUint64(keyCurrentTerm, 1)) // bbolt frees pages one transaction later
			before := s.LogFileBytes()
			must(s.ShrinkBolt(t.Context(), before)) // within the slack: nothing to do
			if err := s.ShrinkBolt(t.Context(), 0); !errors.Is(err, tc.err) {
				t.Errorf("got %v, want %v", err, tc.err)
			}
			if after := s.LogFileBytes(); (after < before/2) != (tc.err == nil) {
				t.Errorf("%d bytes became %d", before, after)
			}
			if _, err := os.Stat(filepath.Join(cfg.Dir, boltName+TmpSuffix)); err == nil {
				t.Error("the copy was left behind")
			}
			must(errors.Join(s.checksummed.StoreLogs([]*raft.Log{{Index: tc.last + 1, Term: 7}}), s.Close()))
			reopen() // checks the last index, term and vote against the high-water mark
			defer s.Close()
			var entry raft.Log
			for index := uint64(96); index <= tc.last; index++ {
				must(s.checksummed.GetLog(index, &entry))
			}
			if entry.Term != tc.term {
				t.Errorf("entry %d has term %d, want %d", tc.last, entry.Term, tc.term)
			}
		})
	}
}

// ShrinkBolt copies the entries and the known keys. Whatever else raft-boltdb or Raft stored would be lost.
func TestShrinkCopiesEveryKey(t *testing.T) {
	t.Parallel()
	s := usedDirIn(t, LogStoreBolt).open()
	defer func() { _ = s.Close() }()
	last, err := s.Log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	// Compact the log, and leave most of the file free. bbolt doubles the file to fit the large entry.
	err = errors.Join(
		s.Log.StoreLog(&raft.Log{Index: last + 1, Data: make([]byte, 3<<20)}),
		s.Log.DeleteRange(last+1, last+1),
		s.Log.DeleteRange(1, 10))
	if err != nil {
		t.Fatal(err)
	}

	old, _ := s.boltLog.current()
	want := boltContent(t, old)
	err = s.ShrinkBolt(t.Context(), 0)
	shrunk, _ := s.boltLog.current()
	if err != nil || shrunk == old {
		t.Fatalf("the file was not replaced: %v", err)
	}

	got := boltContent(t, shrunk)
	for path, value := range want {
		if copied, found := got[path]; !found || copied != value {
			t.Errorf("%q is missing or different in the copy", path)
		}
	}
}

// boltContent returns, by path, every value in the store's file and the sequence number of every bucket.
func boltContent(t *testing.T, store *raftboltdb.BoltStore) map[string]string {
	t.Helper()
	content := map[string]string{}
	var walk func(path string, bucket *bbolt.Bucket) error
	walk = func(path string, bucket *bbolt.Bucket) error {
		content[path] = fmt.Sprint(bucket.Sequence())
		return bucket.ForEach(func(key, value []byte) error {
			if nested := bucket.Bucket(key); nested != nil {
				return walk(path+string(key)+"/", nested)
			}
			content[path+string(key)] = string(value)
			return nil
		})
	}

	err := databaseOf(store).View(func(tx *bbolt.Tx) error { return walk("/", tx.Cursor().Bucket()) })
	if err != nil {
		t.Fatal(err)
	}
	return content
}
