package fsm

import (
	"fmt"
	"runtime"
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
