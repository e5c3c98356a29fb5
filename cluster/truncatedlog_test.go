package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
)

// The first AppendEntries after a snapshot times out while its entries are being stored, and the leader
// resends it. The follower must still match the preceding entry, which is no longer in its log.
func TestRepeatedAppendAfterASnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newClusterOn(t, 3, LogStoreBolt) // unlike the WAL, bolt never serves compacted entries
		snapshotOften(c)
		c.start()
		c.grant("before")
		tn := c.follower()
		tn.kill()
		lead := c.leader()
		c.compact(lead)
		// The next two entries must not trigger another snapshot, or no entry would follow it.
		eventually(t, "a snapshot with room for two entries behind it", func() bool {
			all, err := lead.n.store.Snapshots.List()
			if err != nil {
				return false
			}
			last, due := lead.n.replica.Applier().Index(), all[0].Index+lead.cfg.SnapshotThreshold
			if last+2 >= due && last < due {
				c.grant(fmt.Sprint("after ", last))
			}
			return last+2 < due
		})
		c.grant("one more")
		c.grant("and another")
		var slow atomic.Bool
		tn.opt.hook = func(op storage.Op, _ uint64, after bool) error {
			if op == storage.OpAppend && !after && slow.CompareAndSwap(false, true) {
				time.Sleep(2800 * time.Millisecond) // longer than the RPC timeout, shorter than the store timeout
			}
			return nil
		}
		tn.cfg.StoreTimeout = 10 * time.Second
		tn.start()
		eventually(t, "entries behind the snapshot", slow.Load)
		eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
		for _, other := range c.nodes {
			if other != tn && other != c.leader() {
				other.kill()
				break
			}
		}
		c.grant("by two of three")
	})
}

// A partitioned leader's uncommitted entries extend beyond the snapshot that its successor sends. It must
// still accept the entries that follow the snapshot.
func TestSnapshotShorterThanTheReplacedLog(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		simulateSub(t, store, func(t *testing.T) {
			c := newClusterOn(t, 3, store)
			snapshotOften(c)
			c.start()
			c.grant("before")
			tn, lead := c.follower(), c.leader()
			tn.kill()
			for _, other := range c.nodes {
				if other != tn && other != lead { // start a term that the stopped node does not know
					c.handOver(other)
				}
			}
			c.compact(c.leader())
			tn.appendUncommitted(2000)
			tn.start()
			eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
			lead.kill() // the new leader now needs it for a quorum
			c.grant("by two of three")
		})
	}
}

// appendUncommitted appends entries to a stopped node's log, as a partitioned leader would have.
func (tn *testNode) appendUncommitted(count int) {
	tn.t.Helper()
	s, err := storage.Open(storage.Options{
		Dir: tn.cfg.DataDir, NodeID: tn.cfg.NodeID, ClusterName: tn.cfg.ClusterName, LogStore: tn.cfg.LogStore,
		Timeout: tn.cfg.StoreTimeout, OnFail: func(err error) { tn.t.Error(err) },
	})
	if err != nil {
		tn.t.Fatal(err)
	}
	last, err := s.Log.LastIndex()
	var l raft.Log
	if err == nil {
		err = s.Log.GetLog(last, &l)
	}
	var more []*raft.Log
	for i := range uint64(count) {
		more = append(more, &raft.Log{Index: last + i + 1, Term: l.Term, Type: raft.LogNoop})
	}
	if err == nil {
		err = s.Log.StoreLogs(more)
	}
	if err = errors.Join(err, s.Close()); err != nil {
		tn.t.Fatal(err)
	}
}

// The process exited after storing the leader's snapshot and before raft deleted the replaced log, which
// is longer and conflicts with the snapshot. None of that log may be applied.
func TestLogThatContradictsTheSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for _, store := range []string{LogStoreBolt, LogStoreWAL} {
			c := newClusterOn(t, 1, store)
			snapshotOften(c)
			tn := c.nodes[0]
			tn.cfg.TrailingLogs = 1 << 20 // keep the conflicting entry, however many arrive during the snapshot
			c.start()
			for i := 0; len(snapshotsOf(t, tn)) == 0; i++ {
				c.grant(fmt.Sprint("k", i))
			}
			tn.kill()
			tn.cfg.SnapshotThreshold = 1 << 20 // no further snapshot
			tn.start()
			c.grant("behind it")
			tn.kill()

			snaps := snapshotsOf(t, tn)
			newest := snaps[len(snaps)-1]
			raw, err := os.ReadFile(filepath.Join(newest, "meta.json"))
			if err != nil {
				t.Fatal(err)
			}
			meta := map[string]any{}
			if err := json.Unmarshal(raw, &meta); err != nil {
				t.Fatal(err)
			}
			index, term := uint64(meta["Index"].(float64)), uint64(meta["Term"].(float64))+5 // of a later leader
			id := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
			meta["Term"], meta["ID"] = term, id
			if raw, err = json.Marshal(meta); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(newest, "meta.json"), raw, 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Rename(newest, filepath.Join(filepath.Dir(newest), id)); err != nil {
				t.Fatal(err)
			}
			tn.start()
			c.grant("after")
			if _, held := tn.n.Table().Lookup("behind it"); held {
				t.Errorf("%s: an entry that the snapshot replaced was applied", store)
			}
			var l raft.Log
			if err := tn.n.store.Log.GetLog(index, &l); err == nil && store == LogStoreBolt {
				t.Errorf("entry %d of term %d is still there", index, l.Term)
			}
			tn.kill()
		}
	})
}

// An isolated leader with a long uncommitted tail compacts its whole committed log. It must still accept the
// entries with which its successor overwrites that tail.
func TestUncommittedTailAfterOwnSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newClusterOn(t, 3, LogStoreBolt) // the WAL would still serve the compacted entries
		for _, tn := range c.nodes {
			tn.cfg.TrailingLogs = 64
		}
		rpcs := scriptRPCs(c)
		c.start()
		c.grant("before")
		old := c.leader()
		r := old.n.replica.Raft()
		committed := r.LastIndex()
		term := r.CurrentTerm()
		rpcs.onAppend(func(call appendCall) error {
			if call.Term == term {
				return errLost
			}
			return call.send()
		})
		for range 100 {
			r.Apply([]byte("never committed"), 0)
		}
		eventually(t, "the uncommitted tail", func() bool { return r.LastIndex() >= committed+100 })
		if err := r.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		old.n.transport.Abstain(time.Hour)
		old.n.transport.StepDown(term)
		eventually(t, "a successor", func() bool {
			return slices.ContainsFunc(c.nodes, func(tn *testNode) bool { return tn != old && tn.n.leading.Load() })
		})
		c.grant("after")
		eventually(t, "the former leader to catch up", func() bool { _, held := old.n.Table().Lookup("after"); return held })
	})
}
