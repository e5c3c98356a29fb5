package cluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// saved returns the table of a former cluster with the given number of locks.
func saved(t *testing.T, locks int) *fsm.Table {
	t.Helper()
	ops := make([]fsm.Op, locks)
	for i := range ops {
		ops[i] = fsm.Op{Kind: fsm.KindGrant, Key: fmt.Sprint("saved", i), Lease: time.Minute}
	}
	return savedWith(t, ops...)
}

// extendedOps leaves one grant of each kind that needs protocol version 2, and a free slot below a taken one.
var extendedOps = []fsm.Op{
	{Kind: fsm.KindGrant, Key: "pool", Owner: 1, Lease: time.Minute, Limit: 3},
	{Kind: fsm.KindGrant, Key: "pool", Owner: 2, Lease: time.Minute, Limit: 3, Value: "second"},
	{Kind: fsm.KindGrant, Key: "pool", Owner: 3, Lease: 90500 * time.Millisecond, Limit: 4},
	{Kind: fsm.KindGrant, Key: "nightly", Owner: 4, Lease: time.Minute},
	{Kind: fsm.KindRelease, Key: "pool", Token: 501},
	{Kind: fsm.KindRelease, Key: "nightly", Token: 504, Delay: time.Hour},
	{Kind: fsm.KindGrant, Key: "read", Owner: 5, Lease: time.Minute, Limit: fsm.Unlimited},
	{Kind: fsm.KindGrant, Key: "read", Owner: 6, Lease: time.Minute, Limit: fsm.Unlimited},
	{Kind: fsm.KindGrant, Key: "long", Owner: 7, Lease: 2 * time.Hour},
}

// savedWith returns the table of a former cluster that has executed ops. Its first token is 501.
func savedWith(t *testing.T, ops ...fsm.Op) *fsm.Table {
	t.Helper()
	table := seeded.NewTable()
	apply := func(index uint64, e fsm.Entry) {
		raw, err := fsm.AppendEntry(nil, &e)
		if err != nil {
			t.Fatal(err)
		}
		if res := table.Apply(index, raw); res.Err != nil || res.Stale {
			t.Fatalf("%+v", res)
		}
	}
	apply(1, fsm.Entry{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "old", TokenFloor: 500}}}})
	for i := range ops {
		apply(uint64(i+2), fsm.Entry{Epoch: 1, Ops: ops[i : i+1]})
	}
	return table
}

// A leader that fails while it stages a backup leaves nothing behind on any node. The next leader restores
// the whole backup.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		table := saved(t, 3000)
		grants, err := grantsByToken(table)
		if err != nil {
			t.Fatal(err)
		}
		first := c.leader()
		if err := first.n.stage(t.Context(), first.n.table.Epoch(), grants[:2000]); err != nil {
			t.Fatal(err)
		}
		if !first.n.Table().Staging() || first.n.Table().Len() != 0 {
			t.Fatal("the grants are not staged, or are already visible")
		}
		first.kill()
		second := c.leader()
		if second.n.Table().Staging() {
			t.Error("the next leader kept the staged grants")
		}
		first.start()
		m := backup.Manifest{Cluster: "test"}
		var res Restoration
		err = c.operate(func(ctx context.Context, n *Node) (err error) {
			res, err = n.Restore(ctx, m, table, nil)
			return err
		})
		if err != nil || res != (Restoration{Locks: 3000, Restored: 3000, Tokens: true}) {
			t.Fatalf("%+v, %v", res, err)
		}
		for _, tn := range c.nodes {
			eventually(t, tn.cfg.NodeID+" has all locks", func() bool {
				g, _ := tn.n.Table().Lookup("saved2999")
				return tn.n.Table().Len() == 3000 && g.Token == grants[2999].Token && !tn.n.Table().Staging()
			})
		}
		if next := c.grant("next"); next <= grants[2999].Token {
			t.Errorf("token %d after %d", next, grants[2999].Token)
		}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := c.leader().n.Restore(gone, m, table, nil); err == nil || errors.Is(err, context.Canceled) || errors.Is(err, fsm.ErrUnknown) {
			t.Errorf("a cancelled restore must report a definite failure: %v", err)
		}
		for _, tn := range c.nodes {
			_, err := tn.n.Restore(t.Context(), backup.Manifest{Cluster: "other"}, table, nil)
			if !errors.Is(err, ErrRefused) {
				t.Errorf("another cluster's backup: %v", err)
			}
		}
	})
}

// Grants keep their tokens only if they are restored in token order.
func TestGrantsByToken(t *testing.T) {
	t.Parallel()
	grants, err := grantsByToken(saved(t, 3000))
	if err != nil || len(grants) != 3000 {
		t.Fatalf("%d grants, %v", len(grants), err)
	}
	if !slices.IsSortedFunc(grants, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) }) {
		t.Error("the grants are not in the order of their tokens")
	}
}

// Every kind of grant survives a backup, a restore and a recovery, also when a key's holders span many entries.
func TestRestoreAndRecoverExtendedGrants(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		reader := fsm.Op{Kind: fsm.KindGrant, Key: "read", Lease: time.Minute, Limit: fsm.Unlimited, Value: strings.Repeat("v", fsm.MaxValueLen)}
		old := savedWith(t, slices.Concat(extendedOps, slices.Repeat([]fsm.Op{reader}, 400))...)
		view := old.Freeze()
		defer view.Release()
		var file bytes.Buffer
		if err := backup.Write(&file, backup.Manifest{Cluster: "test"}, view); err != nil {
			t.Fatal(err)
		}
		m, table, err := backup.Read(&file)
		if err != nil || m.Locks != 406 || m.LongestLease() != 2*time.Hour {
			t.Fatalf("%+v, %v", m, err)
		}
		want := grantsWithoutDeadlines(t, old)
		if n := stageBatchLen(want); n*fsm.MaxValueLen > 2*stageBytes {
			t.Errorf("one entry stages %d grants with the longest value", n)
		}

		c := newCluster(t, 1).start()
		tn := c.leader()
		check := func(after string) {
			t.Helper()
			if got := grantsWithoutDeadlines(t, c.leader().n.table); !slices.Equal(got, want) {
				t.Errorf("after %s: %d grants, want %d; the first are\n%+v, want\n%+v", after, len(got), len(want), got[:min(6, len(got))], want[:6])
			}
			if got := tn.n.Status().LongestLease; got != 2*time.Hour {
				t.Errorf("after %s: longest lease %v", after, got)
			}
		}
		if res, err := tn.n.Restore(t.Context(), m, table, nil); err != nil || res != (Restoration{Locks: 406, Restored: 406, Tokens: true}) {
			t.Fatalf("%+v, %v", res, err)
		}
		check("the restore")
		if res, err := tn.n.Restore(t.Context(), m, table, nil); err != nil || res.Restored != 0 {
			t.Fatalf("restore onto held keys: %+v, %v", res, err)
		}
		check("a second restore")

		tn.shutdown()
		rec, err := Recover(tn.cfg.DataDir, tn.cfg.DataDir+".new", "", noPause)
		if err != nil || rec.Locks != 406 || rec.LongestLease != 2*time.Hour {
			t.Fatalf("%+v, %v", rec, err)
		}
		tn.cfg.DataDir += ".new"
		tn.start()
		check("the recovery")
		if !tn.n.table.Extended() {
			t.Error("the recovered table is not extended")
		}
	})
}

func grantsWithoutDeadlines(t *testing.T, table *fsm.Table) []fsm.Grant {
	t.Helper()
	grants := allGrants(t, table)
	for i := range grants {
		grants[i].Deadline = 0
	}
	return grants
}

// The leader dies after a restore has committed, so the operator repeats it at the next one.
func TestRestoreAgainAtNextLeader(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("used")
		table := savedWith(t, extendedOps...)
		restore := func(want Restoration) {
			t.Helper()
			if res, err := c.leader().n.Restore(t.Context(), backup.Manifest{Cluster: "test"}, table, nil); err != nil || res != want {
				t.Fatalf("%+v, %v; want %+v", res, err, want)
			}
		}
		restore(Restoration{Locks: 6, Restored: 6})
		first := c.leader()
		want, epoch := allGrants(t, first.n.table), first.n.table.Epoch()
		first.kill()
		first.start()
		restore(Restoration{Locks: 6, Present: 6})
		if got := allGrants(t, c.leader().n.table); !slices.Equal(got, want) {
			t.Errorf("the grants are\n%+v, want\n%+v", got, want)
		}
		// What was missing in an earlier epoch may have been restored since.
		if n := c.leader().n; n.stage(t.Context(), epoch, want) == nil || n.table.Staging() {
			t.Error("grants were staged for an earlier epoch")
		}
	})
}

func noPause(Recovered) time.Duration { return 0 }
