package verify

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestLog checks a history against a matching log, and against that log with each kind of defect.
func TestLog(t *testing.T) {
	y := &builder{}
	y.op(Acquire, 0, 10*ms, 1, Acquired)
	y.op(Keep, 20*ms, 30*ms, 1, Kept)
	y.op(Acquire, 25*ms, 40*ms, 0, Timeout)
	y.op(Acquire, 25*ms, 45*ms, 0, NotExecuted)
	y.op(Acquire, 25*ms, 50*ms, 0, Unknown)
	y.op(Release, 60*ms, 70*ms, 1, Released)
	y.grant(80*ms, 3, 2, 1)
	y.op(Release, 100*ms, 110*ms, 3, Released).Delay = s
	for i := range y.h.Ops {
		if op := &y.h.Ops[i]; op.Kind == Acquire {
			op.Owner = uint64(100 + i)
		}
	}
	log := []Done{
		{Index: 5, Kind: Acquire, Key: "k", Token: 1, Owner: 100},
		{Index: 6, Kind: Keep, Key: "k", Token: 1},
		{Index: 7, Kind: Release, Key: "k", Token: 1},
		{Index: 7, Kind: Acquire, Key: "k", Token: 2, Owner: 104}, // the unanswered acquire
		{Index: 8, Kind: Release, Key: "k", Token: 2},
		{Index: 9, Kind: Acquire, Key: "k", Token: 3, Owner: 106, Limit: 2, Slot: 1},
		{Index: 10, Kind: Acquire, Key: "others", Token: 4, Owner: 1},
		{Index: 11, Kind: Release, Key: "k", Token: 3, Delay: s},
	}
	if found := Log(y.history(), log); len(found) != 0 {
		t.Fatal(found)
	}
	for _, tc := range []struct {
		name, want string
		alter      func(l []Done) []Done
	}{
		{"a grant is missing", "is not in the log", func(l []Done) []Done { return slices.Delete(l, 5, 6) }},
		{"a release is missing", "is not in the log", func(l []Done) []Done { return slices.Delete(l, 2, 3) }},
		{"a renewal is missing", "is not in the log", func(l []Done) []Done { return slices.Delete(l, 1, 2) }},
		{"a token falls", "granted token 2 after 3", func(l []Done) []Done { l[3].Token, l[4].Token = 3, 3; l[5].Token = 2; return l }},
		{"a request was granted twice", "the same request", func(l []Done) []Done { l[6].Owner = 104; return l }},
		{"a token was released twice", "released token 2", func(l []Done) []Done { return append(l, l[4]) }},
		{"another's grant", "to owner 7", func(l []Done) []Done { l[0].Owner = 7; return l }},
		{"granted after its timeout", "granted it", func(l []Done) []Done { l[6].Owner = 102; return l }},
		{"granted after a redirect", "granted it", func(l []Done) []Done { l[6].Owner = 103; return l }},
		{"another limit", "has limit 3 and slot 1", func(l []Done) []Done { l[5].Limit = 3; return l }},
		{"another slot", "has limit 2 and slot 0", func(l []Done) []Done { l[5].Slot = 0; return l }},
		{"a delay is lost", "a delay of 0s", func(l []Done) []Done { l[7].Delay = 0; return l }},
		{"renewed after its release", "renewed token 3", func(l []Done) []Done { return append(l, Done{Kind: Keep, Token: 3}) }},
		{"a rejected grant is released with a delay", "granted it", func(l []Done) []Done { l[3].Owner, l[4].Delay = 102, s; return l }},
		{"entries out of order", "entry 7 has", func(l []Done) []Done { l[0].Index = 8; return l }},
	} {
		found := Log(y.history(), tc.alter(slices.Clone(log)))
		if !slices.ContainsFunc(found, func(v Violation) bool { return strings.Contains(v.Text, tc.want) }) {
			t.Errorf("%s: %v", tc.name, found)
		}
	}
}

// TestSince reads a history from offsets around the chunk boundaries.
func TestSince(t *testing.T) {
	r := NewRecorder()
	const total = 2*chunkOps + 5
	for i := range total {
		r.Add(Op{Client: i, Return: time.Duration(i)})
	}
	for _, n := range []int{0, 1, chunkOps - 1, chunkOps, chunkOps + 1, 2 * chunkOps, total - 1, total} {
		h, all := r.Since(n)
		if all != total || len(h.Ops) != total-n || n < total && h.Ops[0].Client != n {
			t.Errorf("since %d: %d of %d operations", n, len(h.Ops), all)
		}
	}
}
