package drill

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// Verdict classifies the outcome of a scenario or a drill by its most severe violation.
type Verdict int

// The verdicts, in order of severity.
const (
	Passed       Verdict = iota
	Slow                 // a time budget was exceeded
	Unavailable          // requests failed, or the cluster did not recover
	Inconclusive         // a fault was not observed, the drill ended early, or a safety check ran out of time
	Unsafe               // a safety guarantee was broken
)

var verdicts = [...]struct{ name, title, meaning string }{
	Passed:       {"passed", "passed", "no guarantee was broken and no budget was exceeded"},
	Slow:         {"slow", "slower than the budget", "no guarantee was broken"},
	Unavailable:  {"unavailable", "failed (unavailable)", "requests failed, locks were lost or the cluster did not recover, but no safety violation was found"},
	Inconclusive: {"inconclusive", "inconclusive", "a safety check ran out of time; run the drill again with fewer --rounds"},
	Unsafe:       {"unsafe", "failed (unsafe)", "a guarantee was broken; do not rely on this cluster's locks until the cause is known"},
}

// String returns the verdict as the report shows it.
func (v Verdict) String() string { return verdicts[v].title }

// MarshalText returns the verdict's name in the JSON report.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(verdicts[v].name), nil }

// Checks that the drill adds to those of package verify.
const (
	checkGap      = "gap"
	checkFailures = "failures"
	checkHolders  = "jobs"
	checkHandover = "handover"
	checkFault    = "fault"    // it was observed on the intended node
	checkFinished = "finished" // neither an interrupt nor a failed command ended the scenario
	checkVoters   = "voters"   // other clients follow the leadership to each
	checkExpired  = "expired"  // see Config.MaxExpired
)

// classify returns the verdict that a violation leads to. A check that is not listed is a safety
// check, so that a new one cannot be played down by omission.
func classify(v verify.Violation) Verdict {
	switch v.Check {
	case checkGap, checkHandover, "late":
		return Slow
	case checkFailures, checkHolders, checkVoters, checkExpired, "answered", "recovered":
		return Unavailable
	case checkFault, checkFinished:
		return Inconclusive
	}
	if v.Undecided() {
		return Inconclusive
	}
	return Unsafe
}

// Verdict returns the scenario's verdict.
func (r *Result) Verdict() (worst Verdict) {
	for _, v := range r.Violations {
		worst = max(worst, classify(v))
	}
	return worst
}

// Verdict returns the most severe verdict of any scenario, and of a production drill's other checks.
func (r *Report) Verdict() (worst Verdict) {
	for _, v := range r.violations {
		worst = max(worst, classify(v))
	}
	for _, s := range r.Scenarios {
		worst = max(worst, s.Verdict())
	}
	return worst
}

// headline returns a production drill's verdict, with any expiries.
func (r *Report) headline() string {
	if expiries := r.others.Headline(); expiries != "" {
		return fmt.Sprintf("%v; %s", r.Verdict(), strings.ToUpper(expiries))
	}
	return r.Verdict().String()
}

// Summary explains the verdict, names the scenarios that led to it, and says what to do.
func (r *Report) Summary() string {
	text := r.explain()
	if tally := r.holders(); tally.Total > 0 {
		text += "; of the drill's own clients, " + tally.String()
	}
	return text + r.jobs().clause()
}

// jobs adds up the jobs of all outages.
func (r *Report) jobs() (all outageTally) {
	for _, s := range r.Scenarios {
		all.add(s.jobs)
	}
	return all
}

// explain returns the part of the summary that concerns the verdict.
func (r *Report) explain() string {
	worst := r.Verdict()
	if worst == Passed {
		return verdicts[worst].meaning
	}

	var names []string
	for _, s := range r.Scenarios {
		if s.Verdict() == worst && !slices.Contains(names, s.Name) {
			names = append(names, s.Name)
		}
	}
	for _, v := range r.violations {
		// An interrupt also leaves the expiries unchecked, but the scenario says more about it.
		if classify(v) == worst && (len(names) == 0 || v.Check == checkExpired) {
			return verdicts[worst].name + ": " + v.Text
		}
	}

	where := strings.Join(names, ", ")
	if worst != Slow {
		return fmt.Sprintf("%s in %s: %s", verdicts[worst].name, where, r.meaning())
	}

	remedy := "a lease expired late, which --allow does not cover: check the nodes for overload"
	if allow := r.passingAllow(); allow > 0 {
		remedy = fmt.Sprintf("this run would have passed with --allow %v", allow)
	} else if r.violates(checkHandover) {
		remedy = "a slow leader was not replaced in time: leave --leader-handover on, and check that the followers have CPU to spare"
	}
	return fmt.Sprintf("%v in %s: %s; %s", worst, where, verdicts[worst].meaning, remedy)
}

// meaning explains the verdict, with the cause if the drill could not test what it should.
func (r *Report) meaning() string {
	worst := r.Verdict()
	for _, s := range r.Scenarios {
		for _, v := range s.Violations {
			untested := v.Check == checkFault || v.Check == checkFinished
			if worst == Inconclusive && untested {
				return v.Text
			}
		}
	}
	return verdicts[worst].meaning
}

func (r *Report) violates(check string) bool {
	return slices.ContainsFunc(r.Scenarios, func(s *Result) bool { return s.violates(check) })
}

func (r *Result) violates(check string) bool {
	return slices.ContainsFunc(r.Violations, func(v verify.Violation) bool { return v.Check == check })
}

// tested reports whether the cluster faced the scenario's whole fault.
func (r *Result) tested() bool {
	faulted := len(r.Rounds) > 0 && !r.violates(checkFault)
	return faulted && !r.violates(checkFinished) && r.jobs.CutShort == 0
}

// preventedByExpiries reports a scenario that Config.MaxExpired has ended before its first fault, with nothing else to tell.
func (r *Result) preventedByExpiries() bool {
	return len(r.Rounds) == 0 && len(r.Violations) == 1 && r.violates(checkExpired)
}

// passedUntested reports an outage that was cut short. Its verdict stays Passed, because scripts rely on the exit code.
func (r *Result) passedUntested() bool { return r.Verdict() == Passed && r.jobs.CutShort > 0 }

// outcome returns the scenario's result for people.
func (r *Result) outcome() string {
	if r.passedUntested() {
		return "not tested"
	}
	return r.Verdict().String()
}

// down describes the nodes that the drill has left out of service.
func (r *Report) down() (all []string) {
	for _, s := range r.Scenarios {
		all = append(all, s.down...)
	}
	return all
}

// warnings returns what the operator must know whatever the verdict.
func (r *Report) warnings() (all []string) {
	if down := r.down(); len(down) > 0 {
		all = append(all, "still out of service: "+strings.Join(down, ", "))
	}
	if text := r.jobs().warning(); text != "" {
		all = append(all, text)
	}
	if t := r.transfers; t != nil && len(t.NeverLed) > 0 {
		all = append(all, strings.Join(t.NeverLed, ", ")+` never led: run "holdfast leader transfer --each" on a node`)
	}
	if t := r.transfers; t != nil && t.warning() != "" {
		all = append(all, t.warning())
	}
	for _, c := range r.versionChanges {
		all = append(all, fmt.Sprintf("a restart has changed the version of %s from %s to %s", c.Node, c.Before, c.After))
	}
	return all
}

// passingAllow returns a round value of Config.Allow with which the run would have passed, or 0 if
// it did pass or no value would have helped. It adds a margin of 50%, because gaps vary between runs.
func (r *Report) passingAllow() Millis {
	if len(r.violations) > 0 {
		return 0
	}

	var need Millis
	for _, s := range r.Scenarios {
		for _, v := range s.Violations {
			if v.Check != checkGap {
				return 0
			}
			need = max(need, Millis(r.allow)+s.excess())
		}
	}

	const step = 100 * ms
	withMargin := need * 3 / 2
	return (withMargin + step - 1) / step * step // rounded up
}

// excess returns the most by which a gap exceeded its limit.
func (r *Result) excess() (most Millis) {
	if r.Limits.MedianGap > 0 {
		most = max(most, r.MedianGap-r.Limits.MedianGap)
	}
	if r.Limits.MaxGap > 0 {
		most = max(most, r.MaxGap-r.Limits.MaxGap)
	}
	return max(most, r.jobs.FreeAfter-r.Limits.KeysFree)
}

// checkBudget adds a violation if a gap exceeds its limit.
func (r *Result) checkBudget(what string, got, limit Millis) {
	if limit <= 0 || got <= limit {
		return
	}

	shown := got.String()
	if shown == limit.String() { // rounding would hide the difference
		shown = time.Duration(got).String()
	}
	text := fmt.Sprintf("the %s time without a grant is %s; the limit is %v", what, shown, limit)
	r.Violations = append(r.Violations, verify.Violation{Check: checkGap, Text: text})
}

// progress returns a one-line summary for the terminal, followed by the first violations.
func (r *Result) progress() string {
	verdict := r.outcome()
	if r.Verdict() == Unavailable || r.Verdict() == Unsafe {
		verdict = strings.ToUpper(verdict)
	}

	text := fmt.Sprintf("%s: median gap %v, longest gap %v; %s; %s checked; %v",
		verdict, r.MedianGap, r.MaxGap, plural.Count(r.Failures, "failed acquire"), plural.Count(r.Coverage.Ops, "request"), r.holders)
	text += r.jobs.clause()

	const maxShown = 5
	for i, v := range r.Violations {
		if i == maxShown {
			text += fmt.Sprintf("\n    and %d more", len(r.Violations)-i)
			break
		}
		text += "\n    " + v.String()
	}
	return text
}

// MarshalJSON adds the verdict, the holders and the evidence to the fields of the result.
func (r Result) MarshalJSON() ([]byte, error) {
	type fields Result // without this method, which would otherwise recurse
	return json.Marshal(struct {
		Verdict  Verdict     `json:"verdict"`
		Holders  holderTally `json:"holders"`
		Jobs     outageTally `json:"outage_jobs,omitzero"`
		Tested   bool        `json:"tested"`
		Evidence []*evidence `json:"evidence"`
		fields
	}{r.Verdict(), r.holders, r.jobs, r.tested(), r.evidence, fields(r)})
}

// MarshalJSON adds the verdict, the totals and the circumstances of the drill to the fields of the report.
func (r Report) MarshalJSON() ([]byte, error) {
	type fields Report // without this method, which would otherwise recurse
	return json.Marshal(struct {
		Verdict   Verdict       `json:"verdict"`
		Allow     Millis        `json:"suggested_allow_ms,omitempty"`
		LockKinds []string      `json:"lock_kinds"`
		Holders   holderTally   `json:"holders"`
		Jobs      outageTally   `json:"outage_jobs,omitzero"`
		Options   *options      `json:"options,omitempty"`
		Skipped   []skipped     `json:"skipped"`
		Others    *otherClients `json:"other_clients,omitempty"`
		Down      []string      `json:"still_down,omitempty"`
		fields
		Transfers  *transfers         `json:"transfers,omitempty"`
		Versions   []versionChange    `json:"version_changes,omitempty"`
		Violations []verify.Violation `json:"violations,omitempty"`
		Warnings   []string           `json:"warnings,omitempty"`
	}{
		r.Verdict(), r.passingAllow(), r.LockKinds(), r.holders(), r.jobs(), r.options, r.skipped, r.others, r.down(), fields(r),
		r.transfers, r.versionChanges, r.violations, r.findings,
	})
}
