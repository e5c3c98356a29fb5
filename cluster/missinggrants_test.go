package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// soleLeader applies entries to a table as the leader of a cluster would.
type soleLeader struct {
	t *testing.T
	*fsm.Table
}

func (l soleLeader) apply(elapsed time.Duration, ops ...fsm.Op) []fsm.Outcome {
	l.t.Helper()
	e := fsm.Entry{Epoch: l.Epoch(), Stamp: l.Clock() + elapsed, Ops: ops}
	if ops[0].Kind == fsm.KindTakeover {
		e = fsm.Entry{Ops: ops}
	}
	raw, err := fsm.AppendEntry(nil, &e)
	if err != nil {
		l.t.Fatal(err)
	}
	res := l.Apply(l.AppliedIndex()+1, raw)
	if res.Err != nil || res.Stale {
		l.t.Fatalf("%+v", res)
	}
	return res.Outcomes
}

// restore returns how many grants it added.
func (l soleLeader) restore(saved *fsm.Table) int {
	l.t.Helper()
	missing := missingGrants(l.Table, allGrants(l.t, saved))
	to := &fsm.Takeover{NodeID: "new", Staged: uint64(len(missing)), TokenFloor: saved.LastToken()}
	if len(missing) > 0 {
		to.Unused = l.Unused()
	}
	for _, g := range missing {
		l.apply(0, stageOp(g))
	}
	return int(l.apply(0, fsm.Op{Kind: fsm.KindTakeover, Takeover: to})[0].Token)
}

func allGrants(t *testing.T, table *fsm.Table) []fsm.Grant {
	t.Helper()
	grants, err := grantsByToken(table)
	if err != nil {
		t.Fatal(err)
	}
	return grants
}

func readerFrom(addr string, lease time.Duration) fsm.Op {
	return fsm.Op{Kind: fsm.KindGrant, Key: "k", Owner: 1, Addr: addr, Lease: lease, Limit: fsm.Unlimited}
}

// A current grant stands for a saved one only if it protects the same holder for long enough.
func TestRestoreAddsOnlyMissingHolders(t *testing.T) {
	a, b, long := readerFrom("a:1", time.Minute), readerFrom("b:1", time.Minute), readerFrom("a:1", time.Hour)
	other := fsm.Op{Kind: fsm.KindGrant, Key: "other", Lease: time.Hour} // shifts the tokens
	for name, c := range map[string]struct {
		saved, current []fsm.Op
		elapsed        time.Duration
		added          int
	}{
		"the grant itself":                  {[]fsm.Op{a}, []fsm.Op{a}, 0, 0},
		"the grant itself, renewed shorter": {[]fsm.Op{long}, []fsm.Op{a}, 0, 0},
		"a copy":                            {[]fsm.Op{a}, []fsm.Op{other, a}, 0, 0},
		"an expired copy":                   {[]fsm.Op{a}, []fsm.Op{other, a}, time.Minute, 1},
		"a copy from an older backup":       {[]fsm.Op{long}, []fsm.Op{other, a}, 0, 1},
		"another client with that owner":    {[]fsm.Op{a}, []fsm.Op{other, b}, 0, 1},
		"one copy for two alike":            {[]fsm.Op{a, a}, []fsm.Op{other, other, a}, 0, 1},
		"one of two alike is itself":        {[]fsm.Op{a, a}, []fsm.Op{other, a}, 0, 1},
		"copies in another order":           {[]fsm.Op{a, long}, []fsm.Op{other, b, long, a}, 0, 0},
	} {
		l := soleLeader{t, savedWith(t, c.current...)}
		l.apply(c.elapsed, fsm.Op{Kind: fsm.KindTick})
		if got := l.restore(savedWith(t, c.saved...)); got != c.added {
			t.Errorf("%s: added %d holders, want %d", name, got, c.added)
		}
	}
}

// randomHolders returns operations that leave holders of every kind on a few keys. Owners repeat.
func randomHolders(rng *rand.Rand, host string, n int) (ops []fsm.Op) {
	for range n {
		key := fmt.Sprint("k", rng.IntN(4))
		if rng.IntN(4) == 0 {
			ops = append(ops, fsm.Op{Kind: fsm.KindRelease, Key: key, Token: 501 + rng.Uint64N(8), Delay: time.Duration(rng.IntN(2)) * time.Hour})
			continue
		}
		ops = append(ops, fsm.Op{
			Kind: fsm.KindGrant, Key: key, Owner: rng.Uint64N(2), Addr: fmt.Sprint(host, ":", rng.IntN(2)),
			Lease: time.Duration(1+rng.IntN(2)) * time.Minute, Limit: []uint32{1, 3, 5, fsm.Unlimited, fsm.Unlimited}[rng.IntN(5)],
			Value: []string{"", "v"}[rng.IntN(2)],
		})
	}
	return ops
}

// A repeated restore changes no grant. Once the other holders have left, one more gives exactly the backup's.
func TestRestoreIsIdempotent(t *testing.T) {
	partial := 0
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		saved := savedWith(t, randomHolders(rng, "old", 20)...)
		l := soleLeader{t, savedWith(t)}
		l.apply(0, fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "new", TokenFloor: 1000}})
		for _, op := range randomHolders(rng, "new", int(seed%4)*3) {
			l.apply(0, op)
		}
		others := allGrants(t, l.Table)
		if l.restore(saved) < saved.Len() {
			partial++
		}
		once := allGrants(t, l.Table)
		l.apply(time.Second, fsm.Op{Kind: fsm.KindTick})
		if added := l.restore(saved); added != 0 || !slices.Equal(allGrants(t, l.Table), once) {
			t.Fatalf("seed %d: the second restore added %d:\n%+v\nafter\n%+v", seed, added, allGrants(t, l.Table), once)
		}
		for _, g := range others {
			l.apply(0, fsm.Op{Kind: fsm.KindBreak, Key: g.Key, Token: g.Token})
		}
		l.restore(saved)
		if got, want := describeHolders(t, l.Table), describeHolders(t, saved); !slices.Equal(got, want) {
			t.Fatalf("seed %d: the holders are\n%q, want\n%q", seed, got, want)
		}
	}
	if partial < 10 {
		t.Errorf("only %d restores were partial", partial)
	}
}

// describeHolders lists the grants without what a restore may change.
func describeHolders(t *testing.T, table *fsm.Table) (all []string) {
	for _, g := range allGrants(t, table) {
		g.Token, g.Slot, g.Deadline = 0, 0, 0
		all = append(all, fmt.Sprintf("%+v", g))
	}
	slices.Sort(all)
	return all
}
