package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// liveBytes returns the heap size after a garbage collection.
func liveBytes() int64 {
	var ms runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&ms)
	return int64(ms.HeapAlloc)
}

// A small grant from a large entry must not keep that entry in memory.
func TestTableDoesNotRetainEntries(t *testing.T) {
	table := filled(t, 1)
	before := liveBytes()
	long := strings.Repeat("x", MaxKeyLen-10)
	for i := range 200 {
		e := Entry{Epoch: 1, Ops: []Op{{Kind: KindGrant, Key: fmt.Sprint("small", i), Lease: time.Second, Label: fmt.Sprint("l", i), Addr: fmt.Sprint("a", i)}}}
		for j := range 200 {
			e.Ops = append(e.Ops, Op{Kind: KindRelease, Key: fmt.Sprint(long, j), Token: 1})
		}
		table.Apply(uint64(i+10), encode(&e))
	}
	for i, op := range table.entry.Ops[:cap(table.entry.Ops)] {
		if op != (Op{}) {
			t.Fatalf("operation %d of the last entry is still referenced", i)
		}
	}
	if grown := liveBytes() - before; grown > 4<<20 { // the entries were 20 MB
		t.Errorf("%d grants retain %d bytes", table.Len(), grown)
	}
	runtime.KeepAlive(table)
}

// crowdedTable returns a table that uses 64 shards, so that a few thousand grants fill them as a million would.
func crowdedTable() *Table {
	table := NewTable(func(key string) uint32 { return fnv1a(key) % 64 })
	table.Apply(1, encode(&Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1"}}}}))
	return table
}

// applyEach applies op(i) for each i below n.
func applyEach(table *Table, n int, op func(i int) Op) {
	for from := 0; from < n; from += 500 {
		e := Entry{Epoch: 1}
		for i := from; i < min(from+500, n); i++ {
			e.Ops = append(e.Ops, op(i))
		}
		table.Apply(table.AppliedIndex()+1, encode(&e))
	}
}

// Whatever the grants are like, Bytes covers the heap: when they are made, renewed, loaded from a snapshot and
// mostly released.
func TestBytesBoundsTheHeap(t *testing.T) {
	const n = 6000
	text := func(i, size int) string { return fmt.Sprintf("%0*d", size, i) }
	for name, shape := range map[string]func(i int) Op{
		"ordinary":            func(i int) Op { return Op{Key: text(i, 64), Label: "app"} },
		"long read locks":     func(i int) Op { return Op{Key: text(i, 500), Label: text(0, 255), Limit: Unlimited} },
		"a session for each":  func(i int) Op { return Op{Key: text(i, 8), Label: text(i, 255), Identity: text(i%3, 255)} },
		"values":              func(i int) Op { return Op{Key: text(i, 8), Value: text(i, 760)} },
		"two holders per key": func(i int) Op { return Op{Key: text(i/2, 300), Limit: uint32(2 + i%2)} },
		"crowded keys":        func(i int) Op { return Op{Key: text(i%10, 8), Limit: uint32(n + i), Owner: uint64(i)} },
	} {
		table := crowdedTable()
		empty := liveBytes()
		check := func(when string) {
			t.Helper()
			// The shards' and the idle holders' fixed allowances, at this scale, and the decode buffer.
			spare := int64(table.memory.idleBytes + 200<<10)
			for _, h := range table.memory.idle {
				if h.grants > 0 {
					spare -= int64(h.bytes())
				}
			}
			for _, sh := range table.state.shards {
				if sh != nil {
					spare += 400
				}
			}
			if heap, counted := liveBytes()-empty, int64(table.Bytes()); heap > counted+spare || heap < counted/2 {
				t.Errorf("%s, %s: the heap has %d bytes, and the table counts %d", name, when, heap, counted)
			}
		}
		applyEach(table, n, func(i int) Op {
			op := shape(i)
			op.Kind, op.Lease, op.Addr = KindGrant, time.Hour+time.Duration(i)*time.Millisecond, "10.0.0.1:40000"
			return op
		})
		check("granted")
		granted := table.Bytes()
		applyEach(table, n, func(i int) Op {
			return Op{Kind: KindKeep, Key: shape(i).Key, Token: uint64(i + 1), Lease: 2*time.Hour + time.Duration(i)*time.Millisecond}
		})
		if check("renewed"); table.Len() != n || table.Bytes() != granted {
			t.Errorf("%s: %d grants took %d bytes, and %d after renewals", name, table.Len(), granted, table.Bytes())
		}
		var snapshot bytes.Buffer
		if err := table.Freeze().Persist(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := table.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		snapshot = bytes.Buffer{}
		check("restored")
		applyEach(table, n*7/10, func(i int) Op { return Op{Kind: KindRelease, Key: shape(i).Key, Token: uint64(i + 1)} })
		check("mostly released")
	}
}

func TestOneSharedHolderCostsNoMore(t *testing.T) {
	sizes := map[uint32]int{}
	for _, limit := range []uint32{1, Unlimited} {
		table := crowdedTable()
		applyEach(table, 200, func(i int) Op { return Op{Kind: KindGrant, Key: fmt.Sprint(i % 100), Lease: time.Minute, Limit: limit} })
		applyEach(table, 100, func(i int) Op { return Op{Kind: KindRelease, Key: fmt.Sprint(i), Token: uint64(101 + i)} })
		sizes[limit] = table.Bytes()
	}
	if sizes[1] != sizes[Unlimited] {
		t.Errorf("bytes by limit: %v", sizes)
	}
}

func TestIdleHoldersAreDropped(t *testing.T) {
	table := crowdedTable()
	before := liveBytes()
	applyEach(table, 30_000, func(i int) Op {
		if i%2 == 1 {
			return Op{Kind: KindRelease, Key: "k", Token: uint64(i/2 + 1)}
		}
		return Op{Kind: KindGrant, Key: "k", Lease: time.Minute, Value: fmt.Sprintf("%01000d", i)}
	})
	if grown := liveBytes() - before; table.Bytes() != 0 || grown > maxIdleHolderBytes+1<<20 {
		t.Errorf("an empty table counts %d bytes and retains %d", table.Bytes(), grown)
	}
	runtime.KeepAlive(table)
}

// The shortcuts for a key with many holders agree with a scan, while the key fills and drains.
func TestCrowdedKeyLookups(t *testing.T) {
	table, rnd := crowdedTable(), rand.New(rand.NewPCG(1, 2))
	for step := range 3000 {
		all := table.Holders("k", 0, MaxHolders).Grants
		owner := rnd.Uint64N(200)
		want := Grant{}
		if i := slices.IndexFunc(all, func(g Grant) bool { return g.Owner == owner }); i >= 0 {
			want = all[i]
		}
		if got, _ := table.LookupOwner("k", owner); got != want {
			t.Fatalf("step %d: owner %d has %+v, want %+v", step, owner, got, want)
		}
		op := Op{Kind: KindGrant, Key: "k", Owner: owner, Lease: time.Minute, Limit: 150 + rnd.Uint32N(400)}
		if draining := step/500%2 == 1; len(all) > 0 && draining == (rnd.IntN(5) > 0) {
			gone := all[rnd.IntN(len(all))]
			op = Op{Kind: KindRelease, Key: "k", Token: gone.Token}
			whole, part := table.Occupancy("k", 0, MaxHolders), table.Occupancy("k", 0, 1)
			whole.Remove(gone.Limit)
			if part.Remove(gone.Limit); part.Len() != whole.Len() || part.smallestLimit() != whole.smallestLimit() || len(part.limits) > 2 {
				t.Fatalf("step %d: the partial occupancy is %+v, the whole %+v", step, part, whole)
			}
		}
		applyEach(table, 1, func(int) Op { return op })
	}
}
