package fsm

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	modelSeed  = flag.Uint64("seed", 0, "the first seed of TestReplayAndSnapshotMatchModel")
	modelSeeds = flag.Uint64("seeds", 6, "how many logs TestReplayAndSnapshotMatchModel replays")
)

// Replaying the log, restoring a snapshot and replaying the rest, and the reference model all produce
// the same state. Every fourth seed uses no extended operation.
func TestReplayAndSnapshotMatchModel(t *testing.T) {
	const entries = 3000
	seen := map[OutcomeCode]bool{}
	for seed := *modelSeed; seed < *modelSeed+*modelSeeds; seed++ {
		replayed, restored, m := NewTable(fnv1a), NewTable(fnv1a), newModel()
		s := &script{rnd: rand.New(rand.NewPCG(seed, 1)), table: replayed, keys: []int{30, 2, 5}[seed%3], extended: seed%4 != 0}
		for index := uint64(1); index <= entries; index++ {
			e := s.entry(index)
			data := encode(e)
			want := m.apply(index, e)
			got := replayed.Apply(index, data)
			if fmt.Sprintf("%+v", got) != fmt.Sprintf("%+v", want) {
				t.Fatalf("seed %d entry %d %+v:\n got %+v\nwant %+v", seed, index, e, got, want)
			}
			restored.Apply(index, data)
			for i, o := range got.Outcomes {
				seen[o.Code] = true
				compareKey(t, replayed, m, e.Ops[i].Key)
			}
			if s.rnd.IntN(100) == 0 && !restored.Staging() {
				restored = throughSnapshot(t, restored)
				compare(t, restored, m)
			}
		}
		compare(t, replayed, m)
		compare(t, restored, m)
		if a, b := replayed.Hash(), restored.Hash(); a != b {
			t.Fatalf("seed %d: hash %x by replay, %x through snapshots", seed, a, b)
		}
		for key := range m.grants {
			if a, b := replayed.Holders(key, 0, 0), restored.Holders(key, 0, 0); a.Version != b.Version {
				t.Fatalf("seed %d: %s has version %x by replay, %x through snapshots", seed, key, a.Version, b.Version)
			}
		}
	}
	for code := Granted; code <= Delayed; code++ {
		if !seen[code] {
			t.Errorf("outcome %d never occurred", code)
		}
	}
}

// TestGuarantees checks the guarantees directly, so that a mistake which the model shares cannot hide a
// violation. Each operation gets an entry of its own.
func TestGuarantees(t *testing.T) {
	most := 0
	for seed := range uint64(6) {
		table, index := NewTable(fnv1a), uint64(0)
		s := &script{rnd: rand.New(rand.NewPCG(seed, 2)), table: table, keys: 1 + int(seed%3), extended: true}
		for index < 5000 {
			e := s.entry(index + 1)
			for _, op := range e.Ops {
				index++
				before, last := table.Holders(op.Key, 0, MaxHolders), table.LastToken()
				res := table.Apply(index, encode(&Entry{Epoch: e.Epoch, Stamp: e.Stamp, Ops: []Op{op}}))
				after := table.Holders(op.Key, 0, MaxHolders)
				if problem := violation(&op, res, before, after, last); problem != "" {
					t.Fatalf("seed %d entry %d at %s: %s\n    op %+v\nbefore %+v\n after %+v", seed, index, res.Clock, problem, op, before, after)
				}
				most = max(most, after.Count)
			}
		}
	}
	if most < 7 {
		t.Errorf("no key had more than %d holders", most)
	}
}

// violation describes the guarantee that op broke, if any. lastToken is the token counter before op.
func violation(op *Op, res Result, before, after Holders, lastToken uint64) string {
	for i, g := range after.Grants {
		isNew := indexOfToken(before.Grants, g.Token) < 0
		switch {
		case g.Limit == 1 && after.Count > 1:
			return "a writer overlaps another holder"
		case uint32(after.Count) > g.Limit:
			return "the holders exceed the smallest limit"
		case slotTaken(after.Grants[:i], g.Slot):
			return "two holders share a slot"
		case isNew && (g.Token <= lastToken || g.Deadline != res.Clock+op.Lease):
			return "a new grant has an old token or the wrong deadline"
		}
		for slot := uint32(0); isNew && slot < g.Slot; slot++ {
			if !slotTaken(after.Grants, slot) {
				return "a new grant did not get the lowest free slot"
			}
		}
	}
	changed := before.Count != after.Count
	for _, was := range before.Grants {
		var is Grant // zero if it has ended
		if i := indexOfToken(after.Grants, was.Token); i >= 0 {
			is = after.Grants[i]
		}
		changed = changed || is.Token == 0 || is.Released != was.Released
		named := op.Token == was.Token
		switch {
		case is == was, is.Token == 0 && (was.Deadline <= res.Clock || named && op.Kind == KindBreak):
		case !named || op.Kind != KindKeep && op.Kind != KindRelease:
			return "a lease or delay ended early or changed"
		case was.Released:
			return "the token of a released grant still works"
		case op.Lease+op.Delay > 0 && (is.Deadline != res.Clock+op.Lease+op.Delay || is.Slot != was.Slot):
			return "a renewal or delayed release did not keep the slot for its full length"
		}
	}
	if changed != (before.Version != after.Version) {
		return "the version does not follow the set of holders"
	}
	return ""
}

func indexOfToken(grants []Grant, token uint64) int {
	return slices.IndexFunc(grants, func(g Grant) bool { return g.Token == token })
}

func encode(e *Entry) []byte {
	b, err := AppendEntry(nil, e)
	if err != nil {
		panic(err)
	}
	return b
}

func throughSnapshot(t *testing.T, from *Table) *Table {
	t.Helper()
	to := NewTable(fnv1a)
	to.Apply(1, encode(&Entry{Ops: []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "rubbish to be replaced"}}}}))
	to.Apply(2, encode(&Entry{Epoch: 1, Ops: []Op{{Kind: KindGrant, Key: "k0", Lease: MaxExtendedLease, Limit: 2, Value: "rubbish"}}}))
	if err := to.Restore(bytes.NewReader(persisted(t, from))); err != nil {
		t.Fatal(err)
	}
	return to
}
