package verify

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

const s, ms = time.Second, time.Millisecond

// builder builds a history in which every operation has its own client and the key "k".
type builder struct{ h History }

func (y *builder) op(kind Kind, call, ret time.Duration, token uint64, res Result) *Op {
	y.h.Ops = append(y.h.Ops, Op{
		Client: len(y.h.Ops), Kind: kind, Key: "k", Call: call, Return: ret, Token: token, Lease: 2 * s, Wait: 10 * s, Result: res,
	})
	return &y.h.Ops[len(y.h.Ops)-1]
}

func (y *builder) history() *History {
	r := Recorder{h: History{Faults: y.h.Faults, Strange: y.h.Strange}}
	for _, op := range y.h.Ops {
		r.Add(op)
	}
	return r.History()
}

var options = Options{Lateness: Lateness{Calm: 500 * ms}, Limit: 10 * s, Recover: 5 * s}

// TestGoodHistories checks that legal behaviour is not reported.
func TestGoodHistories(t *testing.T) {
	for name, build := range map[string]func(y *builder){
		"lock handoff": func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			w := y.op(Acquire, 20*ms, 1010*ms, 2, Acquired)
			w.Queued, w.Waited = 30*ms, 980*ms
			y.op(Release, 1000*ms, 1020*ms, 1, Released)
			y.op(Release, 1100*ms, 1110*ms, 1, NotHeld)
			y.op(Keep, 1100*ms, 1110*ms, 2, Kept)
		},
		"expiry in time": func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Keep, 1*s, 1100*ms, 1, Kept)
			w := y.op(Acquire, 20*ms, 3200*ms, 2, Acquired)
			w.Queued, w.Waited = 30*ms, 3150*ms
			y.op(Keep, 3300*ms, 3310*ms, 1, NotHeld)
		},
		"a release without a reply was executed": func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Release, 20*ms, 30*ms, 1, Unknown)
			y.op(Acquire, 40*ms, 50*ms, 2, Acquired)
		},
		"a release without a reply was not executed": func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Release, 20*ms, 30*ms, 1, Unknown)
			y.op(Acquire, 40*ms, 50*ms, 0, Timeout)
			y.op(Keep, 1*s, 1100*ms, 1, Kept)
			y.op(Release, 1200*ms, 1210*ms, 1, Released)
		},
		"an acquire without a reply holds the key for its lease": func(y *builder) {
			y.op(Acquire, 0, 100*ms, 0, Unknown)
			w := y.op(Acquire, 200*ms, 2300*ms, 5, Acquired)
			w.Queued, w.Waited = 210*ms, 2050*ms
		},
		"a stale holder is fenced off": func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Write, 20*ms, 20*ms, 1, Accepted)
			y.op(Acquire, 2100*ms, 2200*ms, 2, Acquired)
			y.op(Write, 2300*ms, 2300*ms, 2, Accepted)
			y.op(Write, 2400*ms, 2400*ms, 1, TurnedAway)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var y builder
			build(&y)
			if found := All(y.history(), options); len(found) > 0 {
				t.Fatal(found)
			}
		})
	}
}

// TestBadHistories checks that each kind of violation is found by exactly the expected checks.
func TestBadHistories(t *testing.T) {
	for _, bad := range []struct {
		name, checks string // the checks that must report it
		build        func(y *builder)
	}{
		{"double grant", "linear exclusive", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Acquire, 100*ms, 110*ms, 2, Acquired)
			y.op(Release, 200*ms, 210*ms, 1, Released)
		}},
		{"early expiry", "linear exclusive", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Acquire, 1800*ms, 1990*ms, 2, Acquired)
		}},
		{"early expiry that only the holder sees", "linear", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Keep, 1900*ms, 1990*ms, 1, NotHeld)
		}},
		{"a renewal is forgotten", "linear exclusive", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Keep, 1*s, 1010*ms, 1, Kept)
			y.op(Acquire, 2400*ms, 2900*ms, 2, Acquired)
		}},
		{"token going back", "linear tokens", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 5, Acquired)
			y.op(Release, 20*ms, 30*ms, 5, Released)
			y.op(Acquire, 40*ms, 50*ms, 4, Acquired)
		}},
		{"token going back between keys", "tokens", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 5, Acquired)
			y.op(Acquire, 40*ms, 50*ms, 4, Acquired).Key = "other"
		}},
		{"token given twice", "tokens", func(y *builder) {
			y.op(Acquire, 0, 50*ms, 5, Acquired)
			y.op(Acquire, 10*ms, 50*ms, 5, Acquired).Key = "other"
		}},
		{"release by another", "linear", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Release, 20*ms, 30*ms, 77, Released)
		}},
		{"release twice", "linear", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Release, 20*ms, 30*ms, 1, Released)
			y.op(Release, 40*ms, 50*ms, 1, Released)
		}},
		{"a release that was confirmed and not done", "linear", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Release, 20*ms, 30*ms, 1, Released)
			y.op(Keep, 40*ms, 50*ms, 1, Kept)
		}},
		{"keep after another's grant", "linear exclusive", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Acquire, 2100*ms, 2200*ms, 2, Acquired)
			y.op(Keep, 2300*ms, 2310*ms, 1, Kept)
		}},
		{"barging", "fifo", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Acquire, 20*ms, 500*ms, 3, Acquired).Queued = 30 * ms
			y.op(Acquire, 100*ms, 200*ms, 2, Acquired)
			y.op(Release, 100*ms, 110*ms, 1, Released)
			y.op(Release, 300*ms, 310*ms, 2, Released)
		}},
		{"stale write accepted", "fenced", func(y *builder) {
			y.op(Write, 0, 10*ms, 2, Accepted)
			y.op(Write, 20*ms, 30*ms, 1, Accepted)
		}},
		{"write rejected without cause", "fenced", func(y *builder) {
			y.op(Write, 0, 10*ms, 2, Accepted)
			y.op(Write, 20*ms, 30*ms, 2, TurnedAway)
		}},
		{"holder's write rejected", "fenced exclusive linear", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			y.op(Acquire, 20*ms, 30*ms, 2, Acquired)
			y.op(Write, 100*ms, 110*ms, 2, Accepted)
			y.op(Write, 200*ms, 210*ms, 1, TurnedAway)
		}},
		{"no reply", "answered", func(y *builder) { y.op(Acquire, 0, 15001*ms, 0, Unknown) }},
		{"the client gave up", "answered", func(y *builder) { y.op(Acquire, 0, 15*s, 0, Unknown).GaveUp = true }},
		{"a release without an answer", "answered", func(y *builder) { y.op(Release, 0, 5*s, 7, Unknown).GaveUp = true }},
		{"late expiry", "late", func(y *builder) {
			y.op(Acquire, 0, 10*ms, 1, Acquired)
			w := y.op(Acquire, 20*ms, 2600*ms, 2, Acquired)
			w.Queued, w.Waited = 30*ms, 2550*ms
			for at := 100 * ms; at < 3*s; at += 50 * ms { // the service goes on meanwhile
				y.op(Acquire, at, at+ms, uint64(at), Acquired).Key = at.String()
			}
			y.h.Ops[1].Token = uint64(2580 * ms)
		}},
		{"no recovery", "recovered", func(y *builder) {
			y.h.Ops = nil
			y.op(Acquire, 40*s, 45100*ms, 9, Acquired)
		}},
		{"unsolicited reply", "strange", func(y *builder) { y.h.Strange = []string{"A 7"} }},
	} {
		t.Run(bad.name, func(t *testing.T) {
			var y builder
			build := bad.build
			build(&y)
			o := options
			if bad.checks == "recovered" {
				o.Stopped = 40 * s
			}
			expectChecks(t, All(y.history(), o), bad.checks)
		})
	}
}

// expectChecks requires violations from exactly the named checks.
func expectChecks(t *testing.T, found []Violation, checks string) {
	t.Helper()
	got := map[string]bool{}
	for _, v := range found {
		got[v.Check] = true
		if !strings.Contains(checks, v.Check) || v.Undecided() {
			t.Errorf("unexpected violation: %v", v)
		}
	}
	for name := range strings.FieldsSeq(checks) {
		if !got[name] {
			t.Errorf("%s reported nothing; violations: %v", name, found)
		}
	}
}

func TestStalledNodeIsExempt(t *testing.T) {
	var y builder
	op := y.op(Acquire, 1*s, 16*s, 0, Unknown)
	op.GaveUp, op.Server = true, "n1"
	for node, want := range map[string]int{"n1": 0, "": 0, "n2": 1} {
		y.h.Faults = []Fault{{Kind: "pause", Node: node, From: 0, To: 2 * s, Stalls: true}}
		if found := Answered(y.history()); len(found) != want {
			t.Errorf("stall of %q: %v", node, found)
		}
	}
}

// TestUndecided checks that a search that times out is a violation.
func TestUndecided(t *testing.T) {
	var y builder
	y.op(Acquire, 0, 1000*s, 1, Acquired)
	for i := range 40 {
		at := time.Duration(i) * ms
		y.op(Release, at, 1000*s, 1, NotHeld)
		y.op(Keep, at, 1000*s, uint64(1+i%2), Kept)
	}
	if found := Linear(y.history(), ms); len(found) != 1 {
		t.Fatalf("found %v", found)
	}
}

func TestVisualize(t *testing.T) {
	var y builder
	y.op(Acquire, 0, 10*ms, 1, Acquired)
	y.op(Acquire, 20*ms, 30*ms, 2, Acquired).Client = 1000
	var page bytes.Buffer
	if err := Visualize(y.history(), "k", s, &page); err != nil || !strings.Contains(page.String(), "acquire #2: acquired") {
		t.Fatalf("%v: %d bytes", err, page.Len())
	}
	if strings.Contains(page.String(), `"ClientId":1000`) {
		t.Error("the visualization has a thousand empty rows")
	}
}

func TestCover(t *testing.T) {
	var y builder
	y.op(Acquire, 0, 10*ms, 1, Acquired)
	y.op(Acquire, 20*ms, 3*s, 2, Acquired)
	y.op(Release, 4*s, 5*s, 2, Unknown)
	y.h.Faults = []Fault{{FailOver: true}, {}}
	if c := Cover(y.history()); c.Ops != 3 || c.Grants != 2 || c.Expiries != 1 || c.Unknown != 1 || c.FailOvers != 1 {
		t.Fatalf("%+v", c)
	}
}
