package fsm

import (
	"bytes"
	"testing"
	"time"
)

// applyAfter applies one operation in an entry that advances the clock by d.
func applyAfter(tb testing.TB, table *Table, d time.Duration, op Op) {
	tb.Helper()
	res := table.Apply(table.AppliedIndex()+1, encode(&Entry{Epoch: table.Epoch(), Stamp: table.Clock() + d, Ops: []Op{op}}))
	if res.Err != nil || res.Stale {
		tb.Fatalf("%+v", res)
	}
}

func withPause(tb testing.TB, table *Table, d time.Duration) *Table {
	tb.Helper()
	applyAfter(tb, table, 0, Op{Kind: KindPause, Delay: d})
	return table
}

func TestPauseLastsUntilItsDeadline(t *testing.T) {
	table := withPause(t, withPause(t, filled(t, 1), time.Hour), time.Minute)
	table.Apply(table.AppliedIndex()+1, encode(&Entry{Epoch: 99, Stamp: time.Hour, Ops: []Op{{Kind: KindPause}}})) // stale
	table.Apply(table.AppliedIndex()+1, encode(&golden[0].entry))                                                  // a takeover

	restored := NewTable(fnv1a)
	if err := restored.Restore(bytes.NewReader(persisted(t, table))); err != nil || restored.Hash() != table.Hash() {
		t.Fatalf("the snapshot differs from the table: %v", err)
	}
	for name, table := range map[string]*Table{"applied": table, "restored": restored, "refounded": table.Refound(0)} {
		applyAfter(t, table, time.Minute-time.Nanosecond, Op{Kind: KindTick})
		if left := table.PauseLeft(); left != time.Millisecond {
			t.Errorf("%s: %v left just before the deadline", name, left)
		}
		applyAfter(t, table, time.Nanosecond, Op{Kind: KindTick})
		if table.PauseEnd() != 0 {
			t.Errorf("%s: at the deadline, the pause ends at %v", name, table.PauseEnd())
		}
	}
}

// Nodes of different releases exchange snapshots and compare hashes, so only a running pause may show in either.
func TestOnlyARunningPauseChangesTheFormat(t *testing.T) {
	for name, build := range map[string]func() *Table{
		"plain": func() *Table { return filled(t, 1) }, "extended": func() *Table { return mixed(t) },
	} {
		plain := build()
		paused := withPause(t, build(), time.Hour)
		applyAfter(t, plain, 0, Op{Kind: KindTick})
		if paused.Hash() == plain.Hash() || paused.Freeze().WithoutPause().Hash() != plain.Hash() {
			t.Errorf("%s: the hashes must differ, and by the pause alone", name)
		}

		withPause(t, paused, 0)
		applyAfter(t, plain, 0, Op{Kind: KindTick})
		if paused.Hash() != plain.Hash() || !bytes.Equal(persisted(t, paused), persisted(t, plain)) {
			t.Errorf("%s: the pause has left a trace", name)
		}
	}
}
