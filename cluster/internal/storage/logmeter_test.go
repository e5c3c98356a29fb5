package storage

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

type readCounter struct {
	raft.LogStore
	reads atomic.Uint64
}

func (c *readCounter) GetLog(index uint64, out *raft.Log) error {
	c.reads.Add(1)
	return c.LogStore.GetLog(index, out)
}

func TestStartReadsEachEntryOnce(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		d := usedDirIn(t, store)
		s := d.open()
		log := s.metered
		counter, entries := &readCounter{LogStore: log.LogStore}, log.last()
		log.LogStore = counter
		d.runRaft(s, nil)
		if reads := counter.reads.Load(); reads != entries {
			t.Errorf("%d reads of %d entries", reads, entries)
		}
		log.mu.Lock()
		defer log.mu.Unlock()
		if len(log.replay) > 0 {
			t.Errorf("%d applied entries are still in memory", len(log.replay))
		}
	})
}

// Entries read at startup may be uncommitted, and a new leader may replace them before they are applied.
func TestMeteredLogFollowsDeletions(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ lo, hi, next, bytes uint64 }{
		"prefix": {1, 3, 11, 7*(entryOverhead+10) + entryOverhead},
		"suffix": {8, 10, 8, 7*(entryOverhead+10) + entryOverhead},
		"all":    {1, 10, 50, entryOverhead},
	} {
		t.Run(name, func(t *testing.T) {
			store, starting := raft.NewInmemStore(), true
			log := newMeteredLog(store, 1, 10, 1, func() bool { return starting })
			var entry raft.Log
			for index := uint64(1); index <= 10; index++ {
				if err := errors.Join(store.StoreLog(&raft.Log{Index: index, Term: 1, Data: make([]byte, 10)}), log.GetLog(index, &entry)); err != nil {
					t.Fatal(err)
				}
			}
			starting = false
			if err := errors.Join(log.DeleteRange(tc.lo, tc.hi), log.StoreLog(&raft.Log{Index: tc.next, Term: 2})); err != nil {
				t.Fatal(err)
			}
			if got := log.bytes(0, 100); got != tc.bytes || log.last() != tc.next {
				t.Errorf("%d bytes up to entry %d, want %d up to %d", got, log.last(), tc.bytes, tc.next)
			}
			for index := uint64(1); index <= 11; index++ {
				var got, want raft.Log
				if err, wantErr := log.GetLog(index, &got), store.GetLog(index, &want); !errors.Is(err, wantErr) || got.Term != want.Term {
					t.Errorf("entry %d: term %d, %v; the store has term %d, %v", index, got.Term, err, want.Term, wantErr)
				}
			}
		})
	}
}
