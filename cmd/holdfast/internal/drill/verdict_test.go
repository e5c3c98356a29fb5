package drill

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/verify"
)

func TestVerdicts(t *testing.T) {
	untag := strings.NewReplacer("<code>", "", "</code>", "")
	for _, tc := range []struct{ check, text, name, summary string }{
		{"gap", "", "slow", "no guarantee was broken; this run would have passed with --allow 100ms"},
		{"late", "", "slow", "--allow does not cover"},
		{"failures", "", "unavailable", "unavailable in second:"},
		{"answered", "", "unavailable", "unavailable in second:"},
		{"recovered", "", "unavailable", "unavailable in second:"},
		{"linear", "linearizability of 9 operations undecided after 1m0s", "inconclusive", "fewer --rounds"},
		{"linear", "its 9 operations are not linearizable", "unsafe", "unsafe in second: a guarantee was broken"},
		{"strange", "", "unsafe", "unsafe in second:"},
		{"a future check", "", "unsafe", "unsafe in second:"},
	} {
		slow := &Result{Name: "first", MaxGap: 106 * ms, Limits: Limits{MaxGap: 100 * ms}}
		slow.checkBudget("longest", slow.MaxGap, slow.Limits.MaxGap)
		rep := &Report{Scenarios: []*Result{slow, {Name: "second", Violations: []verify.Violation{{Check: tc.check, Text: tc.text}}}}}
		var page strings.Builder
		if err := rep.WriteHTML(&page); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(rep.Summary(), tc.summary) || !strings.Contains(untag.Replace(page.String()), tc.summary) {
			t.Errorf("%s: the summary or the page lacks %q: %s", tc.check, tc.summary, rep.Summary())
		}
		if red := strings.Contains(page.String(), `class="bad"`); red != (tc.name == "unsafe" || tc.name == "unavailable") {
			t.Errorf("%s: red on the page: %v", tc.check, red)
		}
		var got struct {
			Verdict   string
			Allow     float64 `json:"suggested_allow_ms"`
			Scenarios []struct{ Verdict string }
		}
		raw, err := json.Marshal(rep)
		if err == nil {
			err = json.Unmarshal(raw, &got)
		}
		if err != nil || got.Verdict != tc.name || got.Scenarios[0].Verdict != "slow" || (got.Allow == 100) != (tc.check == "gap") {
			t.Errorf("%s: %+v, %v", tc.check, got, err)
		}
	}
}

// The suggestion replaces the current --allow, and covers both limits.
func TestSuggestedAllowPasses(t *testing.T) {
	for _, tc := range []struct {
		limits      Limits
		allow, want Millis
	}{
		{Limits{MaxGap: 694 * ms}, 0, 100 * ms},
		{Limits{MaxGap: 100 * ms}, 250 * ms, 900 * ms},
		{Limits{MedianGap: 450 * ms, MaxGap: 690 * ms}, 0, 400 * ms},
	} {
		run := func(allow Millis) *Report {
			r := singleRound(history(), tc.limits.with(time.Duration(allow)))
			return &Report{Scenarios: []*Result{r}, allow: time.Duration(allow)}
		}
		got := run(tc.allow).passingAllow()
		if again := run(got); got != tc.want || again.Verdict() != Passed || again.passingAllow() != 0 {
			t.Errorf("%+v: suggested %v, with which the run is %v", tc, got, again.Verdict())
		}
	}
}

func TestRoundingDoesNotHideAnExceededBudget(t *testing.T) {
	var r Result
	r.checkBudget("longest", 100*ms+ms/4, 100*ms)
	if text := r.progress(); !strings.HasPrefix(text, "slower than the budget:") || !strings.Contains(text, "is 100.25ms; the limit is 100ms") {
		t.Error(text)
	}
}

func TestMostSevereViolationComesFirst(t *testing.T) {
	rec := history()
	rec.AddStrange("a lock is gone")
	r := &Result{Violations: []verify.Violation{{Check: "recovered"}}}
	r.evaluate(rec.History(), 0)
	if text := r.progress(); !strings.HasPrefix(text, "FAILED (UNSAFE):") || r.Violations[0].Check != "strange" {
		t.Error(text)
	}
}

func TestLostLocksFailUnlessTheQuorumWasTaken(t *testing.T) {
	for outage, want := range map[bool]Verdict{false: Unavailable, true: Passed} {
		rep := &Report{Scenarios: []*Result{{}, {}}}
		rep.Scenarios[0].addHolders(holderTally{8, 3}, outage)
		rep.Scenarios[1].addHolders(holderTally{8, 0}, false)
		if rep.Verdict() != want || !strings.Contains(rep.Summary(), "3 of 11 long-running holders lost") {
			t.Errorf("%v: %s", rep.Verdict(), rep.Summary())
		}
	}
}
