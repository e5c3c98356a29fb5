package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

// snapshotOften configures a snapshot every few entries, with few trailing entries.
func snapshotOften(c *testCluster) {
	for _, tn := range c.nodes {
		tn.cfg.SnapshotInterval, tn.cfg.SnapshotThreshold, tn.cfg.TrailingLogs = 100*time.Millisecond, 8, 64
	}
}

// snapshotsOf lists a node's finished snapshots, oldest first.
func snapshotsOf(t *testing.T, tn *testNode) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(tn.cfg.DataDir, storage.SnapshotsDir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	var whole []string
	for _, s := range all {
		if !strings.HasSuffix(s, storage.TmpSuffix) {
			whole = append(whole, s)
		}
	}
	slices.SortFunc(whole, func(a, b string) int { return storage.CompareSnapshots(filepath.Base(a), filepath.Base(b)) })
	return whole
}

// compacted reports whether the head of the log has been deleted.
func (tn *testNode) compacted() bool {
	first, err := tn.n.store.Log.FirstIndex()
	return err == nil && first > 20
}

// compact acquires locks until the leader's log is compacted, and returns how many.
func (c *testCluster) compact(lead *testNode) (keys int) {
	c.t.Helper()
	eventually(c.t, "the log to be compacted", func() bool {
		keys++
		c.grant(fmt.Sprint("k", keys))
		return lead.compacted()
	})
	return keys
}

// A node that is behind the leader's first log entry, wiped or not, catches up from a snapshot, including
// the configuration.
func TestNodeCatchesUpFromASnapshot(t *testing.T) {
	t.Parallel()
	for _, wipe := range []bool{false, true} {
		simulateSub(t, fmt.Sprintf("wiped=%v", wipe), func(t *testing.T) {
			c := newCluster(t, 3)
			snapshotOften(c)
			c.start()
			c.grant("before")
			tn := c.follower()
			tn.kill()
			keys := 1 + c.compact(c.leader())
			if wipe {
				tn.wipe()
			}
			tn.start()
			eventually(t, "all grants", func() bool { return tn.n.Table().Len() == keys })
			c.voters(c.nodes...)
			eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
			eventually(t, "the same state", func() bool { return sameState(tn, c.leader()) })
			// It can lead and change the membership with what it learnt from the snapshot.
			if _, index := tn.n.replica.Applier().CommittedConf(); index == 0 {
				t.Fatal("the configuration's index is not known")
			}
		})
	}
}

// A process that exited after storing the leader's snapshot and before deleting the replaced log restarts
// and keeps nothing of that log.
func TestCrashBetweenSnapshotAndLogTruncation(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		simulateSub(t, store, func(t *testing.T) {
			c := newClusterOn(t, 3, LogStoreBolt) // unlike the WAL, bolt never serves compacted entries
			snapshotOften(c)
			tn := c.nodes[2]
			tn.cfg.LogStore = store
			c.start()
			c.grant("before")
			c.depose(tn)
			had, _ := tn.n.store.Log.LastIndex()
			tn.kill()
			lead := c.leader()
			c.compact(lead)
			tn.opt.hook = failAt(storage.OpDelete, 1, false, errors.New("the process has ended"))
			tn.start()
			_ = failedWithin(t, tn, 10*time.Second)
			tn.kill()
			tn.opt.hook = nil
			c.depose(lead) // the next one has not sent the snapshot
			tn.start()
			eventually(t, "the same state", func() bool {
				if tn.n.replica.HasFailed() {
					t.Fatal(tn.n.replica.Failure())
				}
				return sameState(tn, c.leader())
			})
			c.grant("after")
			eventually(t, "the log to restart after the snapshot", func() bool {
				first, err := tn.n.store.Log.FirstIndex()
				return err == nil && first > had
			})
		})
	}
}

// flip alters one byte in the middle of a file.
func flip(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 0xff
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// The last survivor of a cluster is recovered from its newest snapshot and its log. A corrupt older
// snapshot does not prevent that.
func TestRecoverNeedsOnlyTheNewestSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		snapshotOften(c)
		c.start()
		tn := c.nodes[0]
		keys := 0
		eventually(t, "two snapshots and a compacted log", func() bool {
			keys++
			c.grant(fmt.Sprint("k", keys))
			return len(snapshotsOf(t, tn)) == storage.RetainedSnapshots && tn.compacted()
		})
		tn.kill()
		snaps := snapshotsOf(t, tn)
		flip(t, filepath.Join(snaps[0], "state.bin"))
		rec, err := Recover(tn.cfg.DataDir, filepath.Join(bubble.TempDir(t), "new"), "", noPause)
		if err != nil || rec.Locks != keys {
			t.Errorf("%d of %d locks, %v", rec.Locks, keys, err)
		}
		flip(t, filepath.Join(snaps[1], "state.bin"))
		if _, err := Recover(tn.cfg.DataDir, filepath.Join(bubble.TempDir(t), "new"), "", noPause); err == nil || !strings.Contains(err.Error(), "is corrupt") {
			t.Errorf("recover with a corrupt newest snapshot: %v", err)
		}
	})
}

func TestCorruptSnapshots(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		snapshotOften(c)
		tn := c.nodes[0]
		usual := DefaultConfig() // the test scales these settings down
		tn.cfg.SnapshotThreshold, tn.cfg.TrailingLogs = usual.SnapshotThreshold>>10, usual.TrailingLogs>>10
		c.start()
		keys, taken, newest := 0, 0, uint64(0)
		eventually(t, "the log to begin behind the first of three snapshots", func() bool {
			if all, err := tn.n.store.Snapshots.List(); err != nil {
				t.Fatal(err)
			} else if len(all) > 0 && all[0].Index > newest {
				taken, newest = taken+1, all[0].Index
			}
			if taken == 3 { // another snapshot would compact entries that the second one needs
				return tn.compacted()
			}
			for tn.n.replica.Applier().Index() < newest+tn.cfg.SnapshotThreshold*5/4 { // some entries arrive before the check runs
				keys++
				c.grant(fmt.Sprint("k", keys))
			}
			return false
		})
		want := tn.n.Table().Len()
		tn.kill()
		snaps := snapshotsOf(t, tn)
		newestDir := snaps[len(snaps)-1]
		tn.cfg.SnapshotThreshold = 1 << 20 // no further snapshot
		for _, file := range []string{"state.bin", "meta.json"} {
			path := filepath.Join(newestDir, file)
			whole, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			zeroed := make([]byte, len(whole))
			copy(zeroed, whole[:len(whole)/2])
			if err := os.WriteFile(path, zeroed, 0o600); err != nil {
				t.Fatal(err)
			}
			// Recover deletes no existing directory, whatever its name.
			beside := filepath.Join(bubble.TempDir(t), "new.tmp")
			if err := os.Symlink(tn.cfg.DataDir, beside); err != nil {
				t.Fatal(err)
			}
			if rec, err := Recover(beside, strings.TrimSuffix(beside, ".tmp")+"/", "", noPause); err != nil || rec.Locks != want {
				t.Errorf("%s: recovered %d of %d locks: %v", file, rec.Locks, want, err)
			}
			if _, err := os.Lstat(beside); err != nil {
				t.Errorf("the source directory after recovery: %v", err)
			}
			tn.start()
			eventually(t, "the older snapshot and the log to be used", func() bool { return tn.n.Table().Len() == want && tn.n.Ready() == nil })
			if file == "state.bin" { // raft has the newest one in its list, and a new node needs one
				added := c.join("n2")
				added.start()
				c.change(func(ctx context.Context, n *Node) error { return n.AddMember(ctx, "n2", added.cfg.PeerAddr) })
				eventually(t, "the new node to have all", func() bool { return added.n.Table().Len() == want })
				c.change(func(ctx context.Context, n *Node) error { return n.RemoveMember(ctx, "n2") })
				added.kill()
				c.nodes = c.nodes[:1]
			}
			tn.kill()
			if err := os.WriteFile(path, whole, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, s := range snapshotsOf(t, tn) {
			if err := os.WriteFile(filepath.Join(s, "meta.json"), []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		tn.expectOpenError("meta.json", "corrupt")
	})
}

// Without its snapshot a compacted log has a gap: one line, no panic.
func TestLogWithoutItsSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		snapshotOften(c)
		c.start()
		tn := c.nodes[0]
		for i := 0; !tn.compacted(); i++ {
			c.grant(fmt.Sprint("k", i))
		}
		tn.kill()
		if err := os.RemoveAll(filepath.Join(tn.cfg.DataDir, storage.SnapshotsDir)); err != nil {
			t.Fatal(err)
		}
		tn.expectOpenError("corrupt", "rejoin", "log not found")
	})
}

// A process that exited while deleting an old snapshot restarts and removes the remainder. Corrupt
// snapshots that are still needed are refused.
func TestCrashDuringSnapshotRemoval(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1)
		snapshotOften(c)
		c.start()
		tn := c.nodes[0]
		keys := 0
		eventually(t, "two snapshots", func() bool {
			keys++
			c.grant(fmt.Sprint("k", keys))
			return len(snapshotsOf(t, tn)) == storage.RetainedSnapshots && tn.compacted()
		})
		tn.kill()
		old := filepath.Join(tn.cfg.DataDir, storage.SnapshotsDir, "1-2-1700000000000")
		if err := os.Mkdir(old, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(old, "state.bin"), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		tn.start()
		if _, err := os.Stat(old); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the rest of the old snapshot is still there: %v", err)
		}
		tn.kill()
		for _, s := range snapshotsOf(t, tn) {
			if err := os.Remove(filepath.Join(s, "meta.json")); err != nil {
				t.Fatal(err)
			}
		}
		tn.expectOpenError("meta.json", "corrupt")
	})
}

func TestSnapshotWriteErrorFailsTheNode(t *testing.T) {
	t.Parallel()
	for _, op := range []storage.Op{storage.OpCreateSnapshot, storage.OpWriteSnapshot, storage.OpFinishSnapshot} {
		simulateSub(t, string(op), func(t *testing.T) {
			c := newCluster(t, 1)
			snapshotOften(c)
			tn := c.nodes[0]
			tn.opt.hook = failAt(op, 1, false, errors.New("no space left on device"))
			c.start()
			tn.proposeUntilFailed("k")
			if err := <-tn.n.Failed(); !strings.Contains(err.Error(), string(op)) {
				t.Fatal(err)
			}
		})
	}
}

// An entry that this version cannot read stops the node, and nothing after it is applied.
func TestUnreadableEntryStopsTheNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 1).start()
		c.grant("a")
		tn := c.leader()
		tn.n.replica.Raft().Apply([]byte{0xfe, 1, 2, 3}, time.Second)
		err := failedWithin(t, tn, 5*time.Second)
		if !errors.Is(err, fsm.ErrVersion) || !strings.Contains(err.Error(), "cannot be executed") || !strings.Contains(err.Error(), "start that version on this node") {
			t.Fatal(err)
		}
		tn.kill()
		tn.start()
		if err := failedWithin(t, tn, 5*time.Second); !errors.Is(err, fsm.ErrVersion) {
			t.Fatal(err)
		}
	})
}

// The disk fails at the Nth call after Open. Open or Start must return an error, or the node must fail. It
// must not panic or keep running.
func TestStoreFailsWhileStarting(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, used := range []bool{false, true} {
			tn := newCluster(t, 1).nodes[0]
			if used {
				tn = usedDir(t)
			}
			for nth := uint64(1); nth < 30; nth++ {
				dir := tn.cfg.DataDir
				if !used {
					tn.cfg.DataDir = filepath.Join(bubble.TempDir(t), "d")
				}
				tn.opt.hook = func(_ storage.Op, n uint64, after bool) error {
					if n == nth && !after {
						return errors.New("fault")
					}
					return nil
				}
				if err := tn.tryStart(); err == nil {
					tn.proposeUntilFailed(fmt.Sprint("k", nth)) // the start may take fewer calls
					err = failedWithin(t, tn, 10*time.Second)
					if !strings.Contains(err.Error(), "fault") {
						t.Fatal(err)
					}
					tn.kill()
				} else if !strings.Contains(err.Error(), "fault") {
					t.Fatalf("operation %d: %v", nth, err)
				}
				if used {
					tn.cfg.DataDir = dir
				}
			}
		}
	})
}
