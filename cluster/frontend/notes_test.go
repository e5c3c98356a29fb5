package frontend

import (
	"reflect"
	"testing"

	"github.com/holdfast-lock/holdfast/fsm"
)

// Releases with and without results share an entry with the breaks of two operators.
func TestEachNotePrecedesItsOwnOperations(t *testing.T) {
	release := func(token uint64) fsm.Op { return fsm.Op{Kind: fsm.KindRelease, Key: "k", Token: token} }
	q := new(sequencer)
	for i, r := range []record{{result: 7}, {}, {result: 7}, {brokenBy: "a"}, {brokenBy: "a"}, {result: 8}, {brokenBy: "a"}, {brokenBy: "b"}, {}, {result: 9}} {
		r.token = uint64(i + 1)
		q.ops = append(q.ops, release(r.token))
		q.recs = append(q.recs, r)
	}

	ops, recs := q.appendPending(nil, nil, len(q.ops)-1)
	want := []fsm.Op{
		fsm.ResultNote(7), release(1), release(2), fsm.ResultNote(7), release(3), fsm.BreakNote("a", 2), release(4), release(5),
		fsm.ResultNote(8), release(6), fsm.BreakNote("a", 1), release(7), fsm.BreakNote("b", 1), release(8), release(9),
	}
	if !reflect.DeepEqual(ops, want) || len(recs) != len(ops) {
		t.Fatalf("got %d records for the operations %+v", len(recs), ops)
	}
	for i, op := range ops {
		if op.Kind == fsm.KindRelease && recs[i].token != op.Token {
			t.Errorf("operation %d has the record of token %d", i, recs[i].token)
		}
	}
}
