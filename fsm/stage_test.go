package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"
)

// restoring is a table that applies the entries of a single leader.
type restoring struct {
	*Table
	t     *testing.T
	index uint64
}

func (r *restoring) do(stamp time.Duration, ops ...Op) []Outcome {
	r.t.Helper()
	r.index++
	e := Entry{Epoch: r.Epoch(), Stamp: stamp, Ops: ops}
	if ops[0].Kind == KindTakeover {
		e.Epoch = 0
	}
	res := r.Apply(r.index, encode(&e))
	if res.Err != nil || res.Stale {
		r.t.Fatalf("%+v: %+v", ops, res)
	}
	return res.Outcomes
}

func stageOp(key string, token uint64) Op {
	return Op{Kind: KindStage, Key: key, Token: token, Owner: 5, Lease: 10 * time.Second, Label: "l", Addr: "a", Identity: "me", Limit: 1}
}

func takeover(floor, staged, unused uint64) Op {
	return Op{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", TokenFloor: floor, Staged: staged, Unused: unused}}
}

// Staged grants are invisible until a takeover with their count commits them. Each then has a full
// lease. Keys that are held stay with their holders.
func TestStagedGrantsCommitAtomically(t *testing.T) {
	r := &restoring{Table: NewTable(fnv1a), t: t}
	r.do(0, takeover(1000, 0, 0))
	mine := r.do(time.Second, Op{Kind: KindGrant, Key: "held", Lease: 100 * time.Second})[0].Token
	r.do(time.Second, Op{Kind: KindGrant, Key: "over", Lease: time.Second})
	r.do(5*time.Second, stageOp("held", 7), stageOp("over", 8), stageOp("free", 9))
	if r.Len() != 2 || !r.Staging() {
		t.Fatalf("%d grants before the takeover", r.Len())
	}
	if _, err := (&Adapter{Table: r.Table}).Snapshot(); err == nil {
		t.Error("a snapshot was taken while grants were staged")
	}
	if out := r.do(0, takeover(2000, 3, 0)); out[0] != (Outcome{Code: Restored, Token: 2}) {
		t.Errorf("outcome %+v", out)
	}
	if g, _ := r.Lookup("held"); g.Token != mine {
		t.Errorf("a holder was replaced: %+v", g)
	}
	for i, key := range []string{"over", "free"} {
		want := Grant{Key: key, Token: 2001 + uint64(i), Owner: 5, Lease: 10 * time.Second, Deadline: 15 * time.Second, Label: "l", Addr: "a", Identity: "me", Limit: 1}
		if g, _ := r.Lookup(key); g != want {
			t.Errorf("%+v, want %+v", g, want)
		}
	}
	if r.Staging() {
		t.Error("still staging")
	}
}

// An ordinary takeover, or one with the wrong count, discards the staged grants.
func TestStagedGrantsAreDropped(t *testing.T) {
	for _, claim := range []uint64{0, 1, 3} {
		r := &restoring{Table: NewTable(fnv1a), t: t}
		r.do(0, takeover(1000, 0, 0))
		r.do(0, stageOp("a", 7), stageOp("b", 8))
		for _, op := range []Op{takeover(0, claim, 1000), takeover(0, 2, 1000)} {
			if out := r.do(0, op); out[0].Code != TookOver || r.Len() != 0 {
				t.Errorf("a takeover with %d: %+v, %d grants", claim, out, r.Len())
			}
		}
	}
}

// Restored grants keep their tokens only if the cluster has never issued one.
func TestRestoreKeepsTokensOnlyIfUnused(t *testing.T) {
	for _, used := range []bool{false, true} {
		r := &restoring{Table: NewTable(fnv1a), t: t}
		r.do(0, takeover(1000, 0, 0))
		unused := r.Unused()
		if unused != 1000 {
			t.Fatalf("unused: %d", unused)
		}
		if used { // after the leader called Unused
			token := r.do(0, Op{Kind: KindGrant, Key: "k", Lease: time.Second})[0].Token
			r.do(0, Op{Kind: KindRelease, Key: "k", Token: token})
			if r.Unused() != 0 {
				t.Error("Unused is not 0 after a grant")
			}
		}
		r.do(0, stageOp("k", 7), stageOp("above the floor", 5000))
		r.do(0, takeover(2000, 2, unused))
		want := uint64(7)
		if used {
			want = 2001
		}
		if g, _ := r.Lookup("k"); g.Token != want {
			t.Errorf("used %v: token %d, want %d", used, g.Token, want)
		}
		if g, _ := r.Lookup("above the floor"); g.Token > r.LastToken() || g.Token <= 2000 {
			t.Errorf("token %d, the last is %d", g.Token, r.LastToken())
		}
		if next := r.do(0, Op{Kind: KindGrant, Key: "next", Lease: time.Second})[0].Token; next <= 2000 {
			t.Errorf("the next token is %d", next)
		}
		if again := NewTable(fnv1a); again.Unused() != 0 || again.Restore(bytes.NewReader(persist(t, r.Table))) != nil || again.Unused() != 0 || again.Hash() != r.Hash() {
			t.Error("a table restored from a snapshot must have the same hash and report Unused as 0")
		}
	}
}

// A forced new cluster starts with the same locks, each with a full lease.
func TestRefound(t *testing.T) {
	r := &restoring{Table: NewTable(fnv1a), t: t}
	r.do(0, Op{Kind: KindTakeover, Takeover: &Takeover{NodeID: "n1", TokenFloor: 50, ClusterID: [16]byte{1}}})
	for i := range 100 {
		r.do(0, Op{Kind: KindGrant, Key: fmt.Sprint("k", i), Lease: time.Duration(i+1) * time.Second})
	}
	r.do(30*time.Second, Op{Kind: KindTick})
	next := NewTable(fnv1a)
	if err := next.Restore(bytes.NewReader(persist(t, r.Refound(1e6)))); err != nil {
		t.Fatal(err)
	}
	if next.ClusterID() != ([16]byte{}) || next.Len() != 70 || next.LastToken() != 1e6 || next.Clock() != r.Clock() {
		t.Errorf("id %x, %d grants, last token %d, clock %v", next.ClusterID(), next.Len(), next.LastToken(), next.Clock())
	}
	if last := r.Refound(1).LastToken(); last != r.LastToken() {
		t.Errorf("a low floor has moved the last token from %d to %d", r.LastToken(), last)
	}
	for g := range next.Freeze().Grants {
		if old, _ := r.Lookup(g.Key); g.Token != old.Token || g.Deadline != 30*time.Second+g.Lease {
			t.Errorf("%+v was %+v", g, old)
		}
	}
}

func persist(t *testing.T, table *Table) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := table.Freeze().Persist(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
