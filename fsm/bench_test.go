package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
)

// BenchmarkApply executes entries of 100 operations: 50 releases, each with the
// grant that follows it.
func BenchmarkApply(b *testing.B) {
	table := filled(b, 10_000)
	tokens := make([]uint64, 50)
	entry := func() []byte {
		e := Entry{Epoch: 1, Stamp: time.Second}
		for i := range tokens {
			key := fmt.Sprintf("bench-%d", i)
			e.Ops = append(e.Ops, Op{Kind: KindRelease, Key: key, Token: tokens[i]}, Op{Kind: KindGrant, Key: key, Owner: 1, Lease: 30 * time.Second, Label: "host/app/1", Addr: "10.0.0.1:1"})
		}
		return encode(&e)
	}
	b.ReportAllocs()
	index := uint64(1 << 20)
	for b.Loop() {
		b.StopTimer()
		data := entry()
		index++
		b.StartTimer()
		res := table.Apply(index, data)
		b.StopTimer()
		for i := range tokens {
			tokens[i] = res.Outcomes[2*i+1].Token
		}
		b.StartTimer()
	}
}

// BenchmarkHolders releases a random holder of one key and grants the key again, 50 times per entry. The
// table has 10,000 grants in both cases.
func BenchmarkHolders(b *testing.B) {
	for _, holders := range []int{10, 10_000} {
		b.Run(fmt.Sprint(holders), func(b *testing.B) {
			table, index := filled(b, 10_000-holders), uint64(1<<20)
			grant := sharedGrant("pool", uint32(holders))
			var tokens []uint64
			for _, o := range table.Apply(index, encode(&Entry{Epoch: 1, Ops: slices.Repeat([]Op{grant}, holders)})).Outcomes {
				tokens = append(tokens, o.Token)
			}
			rnd, e := rand.New(rand.NewPCG(1, 2)), Entry{Epoch: 1, Ops: slices.Repeat([]Op{{Kind: KindRelease, Key: "pool"}, grant}, 50)}
			var data []byte
			for b.Loop() {
				next := table.LastToken()
				for i := 0; i < len(e.Ops); i += 2 {
					next++
					holder := &tokens[rnd.IntN(holders)]
					e.Ops[i].Token, *holder = *holder, next
				}
				index++
				data, _ = AppendEntry(data[:0], &e)
				if table.Apply(index, data); table.LastToken() != next {
					b.Fatal("a grant was rejected")
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(50*b.N), "ns/pair")
		})
	}
}

// An operation does not allocate if its shard has free capacity. An entry costs a few allocations
// regardless of its content.
func TestApplyAllocations(t *testing.T) {
	const n = 100
	limits := []struct {
		kind Kind
		code OutcomeCode
		max  float64
	}{{KindGrant, Granted, 0.2}, {KindKeep, Kept, 0.2}, {KindRelease, Released, 0.2}}
	table := filled(t, 10_000)
	index := uint64(1 << 20)
	for round := range 3 { // the first round grows maps and slices
		first := table.LastToken() + 1
		for _, l := range limits {
			e := Entry{Epoch: 1, Stamp: time.Second}
			for i := range uint64(n) {
				e.Ops = append(e.Ops, Op{Kind: l.kind, Key: fmt.Sprintf("alloc-%d", i), Token: first + i, Lease: time.Minute, Label: "host/app/1", Addr: "10.0.0.1:1"})
			}
			data := encode(&e)
			index++
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			res := table.Apply(index, data)
			runtime.ReadMemStats(&after)
			for i, o := range res.Outcomes {
				if o.Code != l.code {
					t.Fatalf("operation %d of kind %d: outcome %d", i, l.kind, o.Code)
				}
			}
			if got := float64(after.Mallocs-before.Mallocs) / n; round > 0 && got > l.max {
				t.Errorf("an operation of kind %d costs %.2f allocations, want at most %.1f", l.kind, got, l.max)
			}
		}
	}
}

// BenchmarkMillionGrants reports the memory used by one million grants, how long Freeze blocks Apply,
// the cost of the first full entry after a Freeze (which copies about 1,000 shards), and the time to
// write and to load a snapshot.
func BenchmarkMillionGrants(b *testing.B) {
	before := liveBytes()
	table := filled(b, 1_000_000)
	size := liveBytes() - before
	begun := time.Now()
	runtime.GC()
	collect := time.Since(begun)
	ops := make([]Op, 1024)
	for i := range ops {
		key := fmt.Sprintf("key-%07d", i*971)
		g, _ := table.Lookup(key)
		ops[i] = Op{Kind: KindKeep, Key: key, Token: g.Token, Lease: time.Minute}
	}
	touch := encode(&Entry{Epoch: 1, Ops: ops})
	var freeze, first, persist, restore time.Duration
	for b.Loop() {
		start := time.Now()
		f := table.Freeze()
		freeze = max(freeze, time.Since(start))
		start = time.Now()
		if res := table.Apply(1<<30, touch); len(res.Outcomes) != len(ops) {
			b.Fatalf("%+v", res)
		}
		first = max(first, time.Since(start))
		var snap bytes.Buffer
		start = time.Now()
		if err := f.Persist(&snap); err != nil {
			b.Fatal(err)
		}
		persist = time.Since(start)
		f.Release()
		start = time.Now()
		if err := NewTable(fnv1a).Restore(&snap); err != nil {
			b.Fatal(err)
		}
		restore = time.Since(start)
	}
	b.ReportMetric(float64(size)/1e6, "MB")
	b.ReportMetric(float64(collect.Microseconds()), "gc-µs")
	b.ReportMetric(float64(freeze.Microseconds()), "freeze-max-µs")
	b.ReportMetric(float64(first.Microseconds()), "first-apply-max-µs")
	b.ReportMetric(float64(persist.Milliseconds()), "persist-ms")
	b.ReportMetric(float64(restore.Milliseconds()), "restore-ms")
}

// BenchmarkRestore commits a backup's staged grants, in token order.
func BenchmarkRestore(b *testing.B) {
	const grants = 300_000
	view := filled(b, grants).Freeze()
	order := slices.SortedFunc(view.Grants, func(a, b Grant) int { return cmp.Compare(a.Token, b.Token) })
	for b.Loop() {
		b.StopTimer()
		table := NewTable(fnv1a)
		table.Apply(1, encode(&Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1"}}}}))
		index := uint64(1)
		for part := range slices.Chunk(order, 1024) {
			e := Entry{Epoch: 1}
			for _, g := range part {
				e.Ops = append(e.Ops, Op{Kind: KindStage, Key: g.Key, Token: g.Token, Lease: g.Lease})
			}
			index++
			table.Apply(index, encode(&e))
		}
		b.StartTimer()
		table.Apply(index+1, encode(&Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", Staged: grants}}}}))
		if table.Len() != grants {
			b.Fatalf("%d grants", table.Len())
		}
	}
}
