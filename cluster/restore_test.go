package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// saved returns the table of a former cluster with the given number of locks.
func saved(t *testing.T, locks int) *fsm.Table {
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
	for i := range locks {
		apply(uint64(i+2), fsm.Entry{Epoch: 1, Ops: []fsm.Op{{Kind: fsm.KindGrant, Key: fmt.Sprint("saved", i), Lease: time.Minute}}})
	}
	return table
}

// A leader that fails while it stages a backup leaves nothing behind on any node. The next leader restores
// the whole backup.
func TestInterruptedRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3).start()
	table := saved(t, 3000)
	grants, err := grantsByToken(table)
	if err != nil {
		t.Fatal(err)
	}
	first := c.leader()
	if err := first.n.stage(t.Context(), grants[:2000]); err != nil {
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
		res, err = n.Restore(ctx, m, table)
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
	if _, err := c.leader().n.Restore(gone, m, table); err == nil || errors.Is(err, context.Canceled) || errors.Is(err, fsm.ErrUnknown) {
		t.Errorf("a cancelled restore must report a definite failure: %v", err)
	}
	for _, tn := range c.nodes {
		_, err := tn.n.Restore(t.Context(), backup.Manifest{Cluster: "other"}, table)
		if !errors.Is(err, ErrRefused) {
			t.Errorf("another cluster's backup: %v", err)
		}
	}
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
