package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// While a restarted node replays its log, an earlier term's leader may be the current leader at an old
// address.
func TestTakeoverOfAnEarlierTermGivesNoAddress(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		tn := c.follower()
		lead := c.leader()
		want := lead.cfg.AdvertiseClientAddr
		address := func() string { return tn.n.currentTakeover(tn.n.replica.Raft(), lead.cfg.NodeID).ClientAddr }
		eventually(t, "no leader address before the leader's term is applied", func() bool {
			applier := tn.n.replica.Applier()
			earlier := &raft.Log{Type: raft.LogBarrier, Index: applier.Index(), Term: tn.n.replica.Term() - 1}
			applier.ApplyBatch([]*raft.Log{earlier}) // until the next entry
			return address() == ""
		})
		term, _ := lead.f.current() // not c.grant, which waits until all nodes know the leader
		if got := lead.propose(term.epoch, term.base, grantOp("a")); got.err != nil {
			t.Fatal(got.err)
		}
		eventually(t, "the leader's address to be reported", func() bool { return address() == want })
	})
}

// The throttling pauses of a large snapshot add up to more than the shutdown timeout.
func TestStoppingNodeDoesNotThrottleItsSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := newCluster(t, 1).start().leader().n
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
		applier := n.replica.Applier()
		applier.BatchingFSM = &fsm.Adapter{Table: n.table} // without the history, which is closed
		snap, err := applier.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer snap.Release()

		begun := time.Now()
		err = snap.Persist(&raft.DiscardSnapshotSink{})
		if err != nil || time.Since(begun) > 0 {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
	})
}

// Raft may open a snapshot to send it just after newer ones have replaced it.
func TestOpeningAReapedSnapshotIsNoStorageFault(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		n := c.leader().n
		var oldest string
		for i := range storage.RetainedSnapshots + 1 {
			c.grant(fmt.Sprint("k", i))
			if err := n.replica.Raft().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
			if snaps, _ := n.store.Snapshots.List(); i == 0 {
				oldest = snaps[0].ID
			}
		}
		result := make(chan error, 1)
		go func() { // a storage fault would end this goroutine
			defer close(result)
			_, _, err := n.store.Snapshots.Open(oldest)
			result <- err
		}()
		if err := <-result; err == nil || n.replica.HasFailed() {
			t.Errorf("open: %v; node failure: %v", err, n.replica.Failure())
		}
	})
}
