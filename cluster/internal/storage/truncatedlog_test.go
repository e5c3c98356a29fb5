package storage

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// The store accepts no entry that the snapshot covers and returns none that it replaced, whatever RPCs
// reach raft.
func TestLogAfterInstallSnapshot(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		for _, deleted := range []bool{true, false} { // false: the process crashed before raft deleted the log
			t.Run(fmt.Sprint(store, "/deleted=", deleted), func(t *testing.T) {
				s := newDir(t, store).open()
				defer s.Close()
				l := &s.truncated
				err := l.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}})
				if l.snapshot.Store(10); err == nil && deleted {
					err = l.DeleteRange(1, 2)
				}
				if err != nil {
					t.Fatal(err)
				}
				var got raft.Log
				for _, index := range []uint64{1, 3, 10} {
					if err := l.GetLog(index, &got); !errors.Is(err, raft.ErrLogNotFound) {
						t.Errorf("entry %d: %+v, %v", index, got, err)
					}
					if l.StoreLog(&raft.Log{Index: index, Term: 1}) == nil {
						t.Fatalf("entry %d was stored", index)
					}
				}
				if err := l.GetLog(11, &got); err != nil || got.Term != 0 {
					t.Errorf("got %+v, %v for an entry that raft may still have cached, want a conflicting placeholder", got, err)
				}
				if err := errors.Join(l.DeleteRange(11, 20), l.StoreLog(&raft.Log{Index: 11, Term: 2}), l.GetLog(11, &got)); err != nil || got.Term != 2 {
					t.Errorf("the entry after the snapshot: %+v, %v", got, err)
				}
			})
		}
	}
}

// At no point of the deletion does a replaced log consist only of entries after the snapshot.
func TestReplacedLogLosesItsSuffixFirst(t *testing.T) {
	t.Parallel()
	const snapshot, last = deleteChunk, 2 * deleteChunk
	s := newDir(t, defaultLogStore()).open()
	defer s.Close()
	var entries []*raft.Log
	for i := range uint64(last) {
		entries = append(entries, &raft.Log{Index: i + 1, Term: 1})
	}
	if err := s.truncated.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
	s.guard.hook = func(Op, uint64, bool) error {
		if first, _ := s.checksummed.FirstIndex(); first > snapshot {
			t.Errorf("a crash would leave a log that begins at %d", first)
		}
		return nil
	}
	s.truncated.snapshot.Store(snapshot)
	if err := s.truncated.DeleteRange(1, last); err != nil {
		t.Fatal(err)
	}
	if end, _ := s.checksummed.LastIndex(); end != 0 {
		t.Errorf("the log still ends at %d", end)
	}
}
