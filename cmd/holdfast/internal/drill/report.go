package drill

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// Report is the result of a drill.
type Report struct {
	Subject
	Started   time.Time `json:"started"`
	Nodes     []Node    `json:"nodes"`
	Scenarios []*Result `json:"scenarios"`
	OK        bool      `json:"ok"`

	allow   time.Duration // Config.Allow, which the scenarios' limits include
	options *options
	skipped []skipped

	// Only in production:
	others         *otherClients
	transfers      *transfers
	findings       []string // the warnings from before the first transfer
	versionChanges []versionChange
	violations     []verify.Violation // that belong to no scenario
}

func (r *Report) addViolations(found ...verify.Violation) {
	r.violations = append(r.violations, found...)
	r.OK = r.OK && len(found) == 0
}

// Result is the outcome of one scenario.
type Result struct {
	Name       string             `json:"name"`
	About      string             `json:"about"`
	OK         bool               `json:"ok"`
	Limits     Limits             `json:"limits"`
	Rounds     []Round            `json:"rounds"`
	MedianGap  Millis             `json:"median_gap_ms"`
	MaxGap     Millis             `json:"max_gap_ms"`
	Failures   int                `json:"failures"` // callers' acquires that failed or had an unknown outcome
	Before     Latency            `json:"before"`
	During     Latency            `json:"during"`
	After      Latency            `json:"after"`
	LockKinds  []string           `json:"lock_kinds"` // that were granted and checked
	Coverage   verify.Coverage    `json:"coverage"`
	Violations []verify.Violation `json:"violations"`
	Grants     []int              `json:"grants_per_100ms"`
	Faults     []Window           `json:"faults"`

	holders  holderTally
	jobs     outageTally
	evidence []*evidence
	aborted  bool              // a round could not be completed
	down     []string          // describes the nodes that the cleanup did not bring back
	pictures map[string]string // HTML visualizations, by non-linearizable key
}

// binWidth is the time that each element of Result.Grants covers.
const binWidth = 100 * time.Millisecond

// Round is one injection of a scenario's fault.
type Round struct {
	Fault    string `json:"fault"`
	Gap      Millis `json:"gap_ms"` // the longest time without a grant to any caller
	Failures int    `json:"failures"`
	// Recovery is how long a slow leader kept the callers below half their rate; 0 in other scenarios.
	Recovery Millis `json:"recovery_ms,omitempty"`
}

func (r Round) String() string {
	text := fmt.Sprintf("%s: %v without a grant, %s", r.Fault, r.Gap, plural.Count(r.Failures, "failed acquire"))
	if r.Recovery > 0 {
		text += fmt.Sprintf(", slow for %v", r.Recovery)
	}
	return text
}

// Window is the duration of a fault, relative to the start of the scenario.
type Window struct {
	Fault string `json:"fault"`
	From  Millis `json:"from_ms"`
	To    Millis `json:"to_ms"`
}

// Latency summarizes the latency of the callers' acquires.
type Latency struct {
	Acquires int    `json:"acquires"`
	P50      Millis `json:"p50_ms"`
	P99      Millis `json:"p99_ms"`
	Max      Millis `json:"max_ms"`
}

// Millis is a duration that is encoded in JSON as milliseconds.
type Millis time.Duration

const ms = Millis(time.Millisecond)

// MarshalJSON writes milliseconds, with three decimals at most.
func (m Millis) MarshalJSON() ([]byte, error) {
	rounded := time.Duration(m).Round(time.Microsecond)
	return fmt.Appendf(nil, "%g", float64(rounded)/float64(time.Millisecond)), nil
}

func (m Millis) String() string {
	d := time.Duration(m)
	if d < 10*time.Millisecond {
		return d.Round(10 * time.Microsecond).String()
	}
	return d.Round(time.Millisecond).String()
}

// with returns the limits with each time limit that is set increased by more.
func (l Limits) with(more time.Duration) Limits {
	if l.MedianGap > 0 {
		l.MedianGap += Millis(more)
	}
	if l.MaxGap > 0 {
		l.MaxGap += Millis(more)
	}
	if l.Recovery > 0 {
		l.Recovery += Millis(more)
	}
	if l.KeysFree > 0 {
		l.KeysFree += Millis(more)
	}
	return l
}

// isCaller reports whether op is an acquire by one of the callers.
func isCaller(op *verify.Op) bool { return op.Client >= firstCaller && op.Kind == verify.Acquire }

// add measures the round that has just ended. Its gap may start before the fault and end after it.
func (r *Result) add(h *verify.History, faults []verify.Fault) {
	from := faults[0].From
	to := faults[len(faults)-1].To
	var names []string
	for _, f := range faults {
		names = append(names, strings.TrimSpace(f.Kind+" "+f.Node))
	}
	one := Round{Fault: strings.Join(names, ", ")}

	var lastGrant time.Duration
	for i := range h.Ops { // in order of return
		op := &h.Ops[i]
		if !isCaller(op) {
			continue
		}

		if op.Result != verify.Acquired {
			overlapsFault := op.Return >= from && op.Call <= to
			if overlapsFault {
				one.Failures++
			}
			continue
		}

		gapOverlapsFault := op.Return >= from && lastGrant <= to
		if gapOverlapsFault {
			one.Gap = max(one.Gap, Millis(op.Return-lastGrant))
		}
		lastGrant = op.Return
	}

	if lastGrant <= to { // no grant followed the fault
		one.Gap = max(one.Gap, Millis(to-lastGrant))
	}
	r.Rounds = append(r.Rounds, one)
}

// addRecovery completes the round that was added last.
func (r *Result) addRecovery(took Millis, stayedSlow bool) {
	r.Rounds[len(r.Rounds)-1].Recovery = took
	if stayedSlow {
		text := fmt.Sprintf("in round %d no other leader gave the callers half their rate within %v", len(r.Rounds), r.Limits.Recovery)
		r.Violations = append(r.Violations, verify.Violation{Check: checkHandover, Text: text})
	}
}

// LongestRecovery returns the longest Round.Recovery.
func (r *Result) LongestRecovery() (longest Millis) {
	for _, one := range r.Rounds {
		longest = max(longest, one.Recovery)
	}
	return longest
}

// evaluate checks the whole history and the limits, and sets the result's totals and verdict.
func (r *Result) evaluate(h *verify.History, stopped time.Duration) {
	r.Coverage = verify.Cover(h)
	r.LockKinds = lockKinds(h)
	r.Violations = append(r.Violations, verify.All(h, verify.Options{
		// One tick interval, plus scheduling delay on a staging machine.
		Lateness: verify.Lateness{Calm: 500 * time.Millisecond, Slack: time.Second},
		Stopped:  stopped, Recover: 5 * time.Second, Limit: time.Minute,
	})...)

	r.summarize(h)
	r.visualize(h)

	var gaps []Millis
	for _, one := range r.Rounds {
		gaps = append(gaps, one.Gap)
		r.Failures += one.Failures
	}
	r.MedianGap = verify.Percentile(gaps, 50)
	r.MaxGap = verify.Percentile(gaps, 100)

	r.checkBudget("median", r.MedianGap, r.Limits.MedianGap)
	r.checkBudget("longest", r.MaxGap, r.Limits.MaxGap)
	if r.Limits.NoFailures && r.Failures > 0 {
		text := plural.Count(r.Failures, "acquire") + " failed or had an unknown outcome; the limit is 0"
		r.Violations = append(r.Violations, verify.Violation{Check: checkFailures, Text: text})
	}
	r.Violations = append(r.Violations, r.jobs.violations(r.Limits.KeysFree)...)

	if r.violates(checkFault) { // the limits are those of a fault that did not happen, but safety must hold under any
		r.Violations = slices.DeleteFunc(r.Violations, func(v verify.Violation) bool { return classify(v) < Inconclusive })
	}

	// Most severe first: the terminal shows only a few.
	slices.SortStableFunc(r.Violations, func(a, b verify.Violation) int { return cmp.Compare(classify(b), classify(a)) })
	r.OK = len(r.Violations) == 0
}

// summarize computes the data for the report's charts and latency tables.
func (r *Result) summarize(h *verify.History) {
	for _, f := range h.Faults {
		r.Faults = append(r.Faults, Window{strings.TrimSpace(f.Kind + " " + f.Node), Millis(f.From), Millis(f.To)})
	}
	slices.SortFunc(r.Faults, func(a, b Window) int { return cmp.Compare(a.From, b.From) })

	var before, during, after []Millis // after includes the time between faults
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Result != verify.Acquired {
			continue
		}

		bin := int(op.Return / binWidth)
		for len(r.Grants) <= bin {
			r.Grants = append(r.Grants, 0)
		}
		r.Grants[bin]++

		if !isCaller(op) || len(r.Faults) == 0 {
			continue
		}
		took := Millis(op.Return - op.Call)
		overlaps := func(f Window) bool { return Millis(op.Return) >= f.From && Millis(op.Call) <= f.To }
		switch {
		case slices.ContainsFunc(r.Faults, overlaps):
			during = append(during, took)
		case Millis(op.Return) < r.Faults[0].From:
			before = append(before, took)
		default:
			after = append(after, took)
		}
	}

	r.Grants = r.Grants[:max(len(r.Grants)-1, 0)] // the last bin is incomplete
	r.Before = latencyOf(before)
	r.During = latencyOf(during)
	r.After = latencyOf(after)
}

// visualize draws the history of each key that is not linearizable.
func (r *Result) visualize(h *verify.History) {
	r.pictures = map[string]string{}
	for _, v := range r.Violations {
		if v.Check != "linear" || v.Undecided() {
			continue
		}

		var page strings.Builder
		if err := verify.Visualize(h, v.Key, 10*time.Second, &page); err == nil {
			r.pictures[v.Key] = page.String()
		}
	}
}

func latencyOf(took []Millis) Latency {
	return Latency{
		Acquires: len(took),
		P50:      verify.Percentile(took, 50),
		P99:      verify.Percentile(took, 99),
		Max:      verify.Percentile(took, 100),
	}
}

// WriteJSON writes the report to a file.
func (r *Report) WriteJSON(path string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(raw, '\n'), 0o644)
}
