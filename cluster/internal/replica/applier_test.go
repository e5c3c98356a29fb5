package replica

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

func TestOwnSnapshotAndInstallationExcludeEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &Applier{BatchingFSM: &fsm.Adapter{Table: seeded.NewTable()}, snapshotting: make(chan struct{}, 1), snapshotAt: func(uint64) {}}
		snap, err := r.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		var installed atomic.Bool
		go r.withoutOwnSnapshot(nil, func() {
			if _, err := r.Snapshot(); err == nil {
				t.Error("a snapshot was begun during an installation")
			}
			installed.Store(true)
		})
		if synctest.Wait(); installed.Load() {
			t.Error("the installation did not wait for the snapshot")
		}
		snap.Release()
		if synctest.Wait(); !installed.Load() {
			t.Error("the installation did not follow the snapshot")
		}
	})
}
