package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestBreakNote(t *testing.T) {
	long := strings.Repeat("é", MaxKeyLen)
	for author, want := range map[string]string{"": "", "ops from 10.0.0.9:4312": "ops from 10.0.0.9:4312", long: long[:MaxKeyLen-2]} {
		data := encode(&Entry{Epoch: 1, Ops: []Op{BreakNote(author, 3), {Kind: KindExpire, Key: "k", Token: 3}}})
		e, err := DecodeEntry(data)
		if err != nil {
			t.Fatal(err)
		}
		if got, n := e.Ops[0].Breaks(); got != want || n != 3 {
			t.Errorf("the note names %q and %d breaks, want %q and 3", got, n, want)
		}
		if _, n := e.Ops[1].Breaks(); n != 0 {
			t.Error("an expiry was read as a note")
		}
		table := filled(t, 5)
		if res := table.Apply(100, data); res.Outcomes[0].Code != NotExpired || table.Len() != 5 || table.Extended() {
			t.Errorf("the note had an effect: %+v", res)
		}
	}
}

// A result counts only for the release directly behind its note, and only if that release takes effect.
func TestResultNote(t *testing.T) {
	const result = 1<<32 - 1
	note := ResultNote(result)
	release := func(key string, token uint64) Op { return Op{Kind: KindRelease, Key: key, Token: token} }
	for name, tc := range map[string]struct {
		entries [][]Op
		want    string
	}{
		"its release":      {[][]Op{{note, release("a", 1), release("b", 2)}}, "a 4294967295, b 0, "},
		"a wrong token":    {[][]Op{{note, release("a", 2), release("a", 1)}}, "a 0, "},
		"another identity": {[][]Op{{note, {Kind: KindRelease, Key: "a", Token: 1, Identity: "mallory"}, release("b", 2)}}, "b 0, "},
		"the next entry":   {[][]Op{{note}, {release("a", 1)}}, "a 0, "},
		"a break's author": {[][]Op{{BreakNote("7", 1), release("a", 1)}}, "a 0, "},
	} {
		t.Run(name, func(t *testing.T) {
			var got strings.Builder
			observed := NewTable(func(key string) uint32 { return uint32(key[0]) })
			observed.OnEnd(func(e *Ending) { fmt.Fprintf(&got, "%s %d, ", e.Key, e.Result) })
			plain := NewTable(observed.hash) // never sees a note

			takeover := []Op{{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1"}}}
			grants := []Op{{Kind: KindGrant, Key: "a", Lease: MaxLease, Identity: "alice"}, {Kind: KindGrant, Key: "b", Lease: MaxLease}}
			for i, ops := range append([][]Op{takeover, grants}, tc.entries...) {
				withoutNotes := slices.DeleteFunc(slices.Clone(ops), func(op Op) bool { return op.isAuditNote() })
				if len(withoutNotes) == 0 {
					withoutNotes = []Op{{Kind: KindTick}}
				}
				observed.Apply(uint64(i+1), encode(&Entry{Epoch: observed.Epoch(), Ops: ops}))
				plain.Apply(uint64(i+1), encode(&Entry{Epoch: plain.Epoch(), Ops: withoutNotes}))
			}

			if got.String() != tc.want {
				t.Errorf("the endings are %q, want %q", &got, tc.want)
			}
			if observed.Freeze().Hash() != plain.Freeze().Hash() {
				t.Error("the note has changed the table")
			}
		})
	}
}
