package storage

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// openAsLeader opens a store that defers its fsyncs and holds entry 1. Each deferred fsync after that waits until
// release is closed. It needs a synctest bubble.
func openAsLeader(t *testing.T, release <-chan struct{}) *Store {
	t.Helper()
	d := newDir(t, LogStoreWAL)
	d.NeedsFollowers = func() bool { return true }
	s := d.open()
	t.Cleanup(func() { _ = s.Close() })
	if err := s.Log.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()

	s.guard.hook = func(op Op, _ uint64, _ bool) error {
		if op == OpSync {
			<-release
		}
		return nil
	}
	return s
}

// A configuration can make the leader the only voter. Raft then commits it without a response that the transport
// could hold until the fsync.
func TestFsyncOfAConfigurationIsNotDeferred(t *testing.T) {
	t.Parallel()
	for kind, want := range map[raft.LogType]bool{raft.LogConfiguration: true, raft.LogCommand: false} {
		synctest.Test(t, func(t *testing.T) {
			release := make(chan struct{})
			s := openAsLeader(t, release)
			if err := s.Log.StoreLog(&raft.Log{Index: 2, Term: 1, Type: kind}); err != nil {
				t.Error(err)
			}

			synced := make(chan error, 1)
			go func() { synced <- s.WaitDurable(2, nil) }()
			synctest.Wait()
			if durable := len(synced) > 0; durable != want {
				t.Errorf("%v: durable when StoreLog returns: %v", kind, durable)
			}
			close(release)
			if err := <-synced; err != nil {
				t.Error(err)
			}
		})
	}
}

// WaitDurable takes every batch before the latest for durable, so a batch must wait for the previous one's fsync.
func TestAppendWaitsForThePreviousFsync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		s := openAsLeader(t, release)
		if err := s.Log.StoreLog(&raft.Log{Index: 2, Term: 1}); err != nil {
			t.Error(err)
		}

		stored := make(chan error, 1)
		go func() { stored <- s.Log.StoreLog(&raft.Log{Index: 3, Term: 1}) }()
		synctest.Wait()
		if len(stored) > 0 {
			t.Error("entry 3 was appended before entry 2 was durable")
		}
		close(release)
		if err := <-stored; err != nil {
			t.Error(err)
		}
		if err := s.WaitDurable(3, nil); err != nil {
			t.Error(err)
		}
	})
}
