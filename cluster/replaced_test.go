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

// The leader gives up a message behind a snapshot while its entries are being stored, and sends it again. What
// comes before them is known, though the log does not have it any more.
func TestRepeatedMessageBehindASnapshot(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, 3, LogStoreBolt) // whose leader has no entries that it deleted
	snapshotOften(c)
	c.start()
	c.grant("before")
	tn := c.follower()
	tn.kill()
	lead := c.leader()
	c.compact(lead)
	// The two entries that follow must not make another one due: nothing would be left behind it.
	eventually(t, "a snapshot with room for two entries behind it", func() bool {
		all, err := lead.n.store.Snapshots.List()
		if err != nil {
			return false
		}
		last, due := lead.n.applier.last.Load(), all[0].Index+lead.cfg.SnapshotThreshold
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
			time.Sleep(2800 * time.Millisecond) // longer than a message may take, and not a failure yet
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
}

// What a leader wrote that was cut off reaches farther than the snapshot that its successor sends: it takes what comes
// behind that all the same.
func TestSnapshotBehindWhatItReplaces(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			c := newClusterOn(t, 3, store)
			snapshotOften(c)
			c.start()
			c.grant("before")
			tn, lead := c.follower(), c.leader()
			tn.kill()
			for _, other := range c.nodes {
				if other != tn && other != lead { // in a term that the one that is down does not know
					eventually(t, "hand over", func() bool { return c.leader().n.HandOver(t.Context(), other.cfg.NodeID) == nil })
				}
			}
			c.compact(c.leader())
			tn.writeAlone(2000)
			tn.start()
			eventually(t, "ready", func() bool { return tn.n.Ready() == nil })
			lead.kill() // the one that leads now needs it
			c.grant("by two of three")
		})
	}
}

// writeAlone leaves entries behind in the log of a node that is down, as of a leader that is cut off.
func (tn *testNode) writeAlone(count int) {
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

// The leader has sent a snapshot, and the process ended before raft deleted the log that it replaces,
// which reaches farther and is another one: none of it may count.
func TestLogThatContradictsTheSnapshot(t *testing.T) {
	t.Parallel()
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		c := newClusterOn(t, 1, store)
		snapshotOften(c)
		tn := c.nodes[0]
		tn.cfg.TrailingLogs = 1 << 20 // the entry that is to contradict it stays, however many come while it is written
		c.start()
		for i := 0; len(snapshotsOf(t, tn)) == 0; i++ {
			c.grant(fmt.Sprint("k", i))
		}
		tn.kill()
		tn.cfg.SnapshotThreshold = 1 << 20 // no further one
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
			t.Errorf("%s: an entry counts that the snapshot had replaced", store)
		}
		var l raft.Log
		if err := tn.n.store.Log.GetLog(index, &l); err == nil && store == LogStoreBolt {
			t.Errorf("entry %d of term %d is still there", index, l.Term)
		}
		tn.kill()
	}
}

// An isolated leader with a long uncommitted tail compacts its whole committed log. It must still accept the
// entries with which its successor overwrites that tail.
func TestUncommittedTailAfterOwnSnapshot(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, 3, LogStoreBolt) // the WAL would still serve the compacted entries
	for _, tn := range c.nodes {
		tn.cfg.TrailingLogs = 64
	}
	c.start()
	c.grant("before")
	old := c.leader()
	r := old.n.raft.Load()
	committed := r.LastIndex()
	old.n.stream.Mute(time.Hour)
	for range 100 {
		r.Apply([]byte("never committed"), 0)
	}
	eventually(t, "the uncommitted tail", func() bool { return r.LastIndex() >= committed+100 })
	if err := r.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a successor", func() bool {
		return slices.ContainsFunc(c.nodes, func(tn *testNode) bool { return tn != old && tn.n.leading.Load() })
	})
	c.grant("after")
	eventually(t, "the former leader to catch up", func() bool { _, held := old.n.Table().Lookup("after"); return held })
}
