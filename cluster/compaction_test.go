package cluster

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/replica"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
)

// With this threshold and entries of two operations, more than the minimum of 65 entries fit behind a snapshot.
const testSnapshotBytes = 64 << 10

func onBothStores(t *testing.T, test func(t *testing.T, store string)) {
	t.Helper()
	t.Parallel()
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		simulateSub(t, store, func(t *testing.T) { test(t, store) })
	}
}

// churn commits an entry of about ops/2 KiB that leaves the lock table as it is.
func (c *testCluster) churn(ops int) {
	c.t.Helper()
	op := fsm.Op{Kind: fsm.KindRelease, Key: strings.Repeat("k", fsm.MaxKeyLen), Token: 1}
	tn := c.leaderOfRest(nil)
	term, _ := tn.f.current()
	if p := tn.propose(term.epoch, term.base, slices.Repeat([]fsm.Op{op}, ops)...); p.err != nil {
		c.t.Fatal(p.err)
	}
}

// steppedNode returns a cluster of one whose own compactor sleeps, so that the test decides when to check.
func steppedNode(t *testing.T, store string) (*testCluster, *testNode) {
	c := newClusterOn(t, 1, store)
	tn := c.nodes[0]
	tn.cfg.SnapshotBytes, tn.cfg.SnapshotInterval = testSnapshotBytes, 24*time.Hour
	return c, tn
}

// churnChecked commits entries and runs the compactor after each. It returns the snapshots taken.
func (c *testCluster) churnChecked(entries, ops int) (taken []*raft.SnapshotMeta) {
	c.t.Helper()
	tn := c.nodes[0]
	steps := replica.NewCompactor(&tn.n.replica)
	for range entries {
		c.churn(ops)
		before := tn.n.store.SnapshotIndex()
		steps.Check(tn.n.ctx)
		if tn.n.store.SnapshotIndex() != before {
			taken = append(taken, tn.snapshotList()[0])
		}
	}
	return taken
}

func (tn *testNode) snapshotList() []*raft.SnapshotMeta {
	tn.t.Helper()
	snaps, err := tn.n.store.Snapshots.List()
	if err != nil {
		tn.t.Fatal(err)
	}
	return snaps
}

func (tn *testNode) firstIndex() uint64 {
	tn.t.Helper()
	first, err := tn.n.store.Log.FirstIndex()
	if err != nil {
		tn.t.Fatal(err)
	}
	return first
}

// storedBytes reads the entries lo..hi and adds up their sizes.
func (tn *testNode) storedBytes(lo, hi uint64) (sum uint64) {
	tn.t.Helper()
	for index := lo; index <= hi; index++ {
		var entry raft.Log
		if err := tn.n.store.Log.GetLog(index, &entry); err != nil {
			tn.t.Fatalf("entry %d: %v", index, err)
		}
		sum += uint64(len(entry.Data)) + 4 + 64 // with its checksum and the overhead that the store assumes
	}
	return sum
}

func TestLogIsBoundedInBytes(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		c, tn := steppedNode(t, store)
		const oneEntry = 3 << 10
		// After the restart, the sizes of the entries behind the snapshot have to be read from disk.
		for _, entries := range []int{200, 40} {
			c.start()
			taken := c.churnChecked(entries, 4)
			if want := entries * (2 << 10) / testSnapshotBytes; len(taken) < want || len(taken) > want+1 {
				t.Fatalf("%d snapshots for %d entries of 2 KiB, want %d", len(taken), entries, want)
			}
			newest := taken[len(taken)-1].Index
			if got, want := tn.storedBytes(tn.firstIndex(), newest), uint64(storage.TrailingRatio*testSnapshotBytes); got+oneEntry < want || got > want+oneEntry {
				t.Errorf("%d bytes behind the snapshot, want %d", got, want)
			}
			if got := tn.storedBytes(newest+1, tn.n.store.LastIndex()); got >= testSnapshotBytes {
				t.Errorf("%d bytes to replay", got)
			}
			tn.kill()
		}
	})
}

func TestLargeEntriesLeaveOneAppendEntriesBehindTheSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, tn := steppedNode(t, LogStoreWAL)
		tn.cfg.MaxAppendEntries = 80
		c.start()
		taken := c.churnChecked(120, 32)
		if kept := taken[len(taken)-1].Index - tn.firstIndex() + 1; kept != 81 {
			t.Errorf("%d entries behind the snapshot, want 81", kept)
		}
	})
}

// However far apart the last two snapshots are, the older one and the log replace a corrupt newest one.
func TestLogReachesThePreviousSnapshot(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		c, tn := steppedNode(t, store)
		c.start()
		c.churnChecked(150, 4)
		c.grant("between the snapshots")
		for range 150 {
			c.churn(4)
		}
		if len(c.churnChecked(1, 4)) != 1 || !tn.compacted() {
			t.Fatal("no snapshot and compaction")
		}
		tn.kill()
		flip(t, filepath.Join(snapshotsOf(t, tn)[1], "state.bin"))
		c.start().leader()
		if got := tn.n.Table().Len(); got != 1 {
			t.Errorf("%d locks after the fall-back, want 1", got)
		}
	})
}

func TestLargeTableIsNotSnapshottedBackToBack(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, tn := steppedNode(t, LogStoreWAL)
		c.start()
		term, _ := c.leader().f.current()
		for batch := range 8 {
			var ops []fsm.Op
			for i := range 100 {
				ops = append(ops, grantOp(fmt.Sprintf("%d/%0500d", batch, i)))
			}
			if p := tn.propose(term.epoch, term.base, ops...); p.err != nil {
				t.Fatal(p.err)
			}
		}
		taken := c.churnChecked(60, 100)
		if len(taken) < 3 || taken[0].Size < 4*testSnapshotBytes {
			t.Fatalf("%d snapshots, or too small a table", len(taken))
		}
		for i, s := range taken[1:] {
			if between := tn.storedBytes(taken[i].Index+1, s.Index); between < 2*uint64(s.Size) {
				t.Errorf("only %d bytes of log between snapshots of %d bytes", between, s.Size)
			}
		}
	})
}

func TestChosenTrailingLogsAreKept(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		edit func(*Config)
		kept uint64 // 0 = all
	}{
		"more than the bytes allow":  {func(c *Config) { c.TrailingLogs = 150 }, 151},
		"fewer than the bytes allow": {func(c *Config) { c.TrailingLogs = 64 }, 65},
		"the default, explicitly":    {func(c *Config) { c.StrictTrailingLogs = true }, 0},
	} {
		simulateSub(t, name, func(t *testing.T) {
			c, tn := steppedNode(t, LogStoreWAL)
			tc.edit(&tn.cfg)
			c.start()
			taken := c.churnChecked(200, 4)
			want := uint64(1)
			if tc.kept > 0 {
				want = taken[len(taken)-1].Index - tc.kept + 1
			}
			if got := tn.firstIndex(); got != want {
				t.Errorf("the log starts at %d, want %d", got, want)
			}
		})
	}
}

func TestByteTriggerObeysTheSettings(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*Config){
		"no byte limit":     func(c *Config) { c.SnapshotBytes = 0 },
		"a chosen interval": func(c *Config) { c.SnapshotInterval = time.Hour },
	} {
		simulateSub(t, name, func(t *testing.T) {
			c := newCluster(t, 3)
			for _, tn := range c.nodes {
				tn.cfg.SnapshotBytes, tn.cfg.StrictTrailingLogs = testSnapshotBytes, true // no node is sent a snapshot
			}
			edit(&c.nodes[0].cfg)
			c.start()
			tn, other := c.nodes[0], c.nodes[1]
			eventually(t, "a node with the default settings to take two snapshots", func() bool {
				c.churn(16)
				return len(other.snapshotList()) == 2
			})
			if n := len(tn.snapshotList()); n > 0 {
				t.Errorf("%d snapshots", n)
			}
		})
	}
}

// A dead follower does not hold up compaction, and catches up while the load goes on.
func TestFollowerCatchesUpWhileTheLogIsCompacted(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		c := newClusterOn(t, 3, store)
		for _, tn := range c.nodes {
			tn.cfg.SnapshotBytes = testSnapshotBytes
		}
		c.start()
		tn := c.follower()
		had := tn.n.store.LastIndex()
		tn.kill()
		c.grant("missed")
		eventually(t, "the log to pass the follower", func() bool { c.churn(8); return c.leader().firstIndex() > had+10 })
		tn.start()
		eventually(t, "the follower to get entries after a snapshot", func() bool {
			c.churn(8)
			return tn.n.Ready() == nil && tn.n.replica.Applier().Index() > had+10 && tn.n.Table().Len() == 1
		})
	})
}

// A log that was bounded in entries only is cut down without any new load, even if its last
// snapshot is recent.
func TestOversizedDirectoryShrinks(t *testing.T) {
	onBothStores(t, func(t *testing.T, store string) {
		c := newClusterOn(t, 1, store)
		tn := c.nodes[0]
		tn.cfg.SnapshotBytes = 0
		c.start()
		c.grant("kept")
		for range 130 {
			c.churn(800)
		}
		for range 70 { // the entries that stay are small
			c.churn(8)
		}
		if err := tn.n.replica.Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		const limit = 2*storage.SegmentSize + 1<<20
		if size := tn.n.store.LogFileBytes(); size < limit+storage.SegmentSize {
			t.Fatalf("the log has only %d bytes", size)
		}
		tn.kill()
		tn.cfg.SnapshotBytes = testSnapshotBytes
		c.start()
		eventually(t, "the files to shrink", func() bool { return tn.n.store.LogFileBytes() < limit })
		c.grant("after")
		tn.kill()
		c.start().leader()
		if got := tn.n.Table().Len(); got != 2 {
			t.Errorf("%d locks, want 2", got)
		}
	})
}
