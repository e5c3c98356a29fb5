package seeded

import (
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-lock/holdfast/fsm"
)

// Two tables with the same state have the same hash but place their keys differently.
func TestKeyPlacementDiffersPerTable(t *testing.T) {
	order := func(table *fsm.Table) (keys []string) {
		ops := []fsm.Op{}
		for i := range 100 {
			ops = append(ops, fsm.Op{Kind: fsm.KindGrant, Key: fmt.Sprint("key", i), Lease: 1e9})
		}
		for i, e := range []fsm.Entry{{Ops: []fsm.Op{{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1"}}}}, {Epoch: 1, Ops: ops}} {
			raw, err := fsm.AppendEntry(nil, &e)
			if err != nil {
				t.Fatal(err)
			}
			if res := table.Apply(uint64(i+1), raw); res.Err != nil || res.Stale {
				t.Fatalf("%+v", res)
			}
		}
		view := table.Freeze()
		defer view.Release()
		view.Grants(func(g fsm.Grant) bool { keys = append(keys, g.Key); return true })
		return keys
	}
	a, b := NewTable(), NewTable()
	one, other := order(a), order(b)
	if len(one) != 100 || a.Hash() != b.Hash() {
		t.Fatalf("%d grants; hashes %x and %x", len(one), a.Hash(), b.Hash())
	}
	if slices.Equal(one, other) {
		t.Error("two tables store 100 keys in the same order")
	}
}
