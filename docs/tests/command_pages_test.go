//go:build integration

package tests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

func readCommandPages(t *testing.T) (text string) {
	for _, page := range commandPages {
		text += "\n" + read(t, page)
	}
	return text
}

// variesBetweenRuns matches a default label, a cluster's name, and any number, address, time or duration.
var variesBetweenRuns = regexp.MustCompile(`\S+/holdfast/\d+|\(cluster \w+\)|\d[\d.:hmµs-]*`)

// stableLines returns the lines of an output, without their padding and the parts that vary between runs.
func stableLines(output string) (lines []string) {
	for line := range strings.Lines(variesBetweenRuns.ReplaceAllString(output, "#")) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	return lines
}

// hasSampleLines checks that each line of a page's sample is in the output.
func hasSampleLines(output, sample string) error {
	for _, line := range stableLines(sample) {
		if !slices.Contains(stableLines(output), line) {
			return fmt.Errorf("want a line %q in:\n%s", line, output)
		}
	}
	return nil
}

// A billingShell runs scripts with the credentials and the access rules that "holdfast setup" writes for the client billing.
type billingShell struct {
	*testing.T
	dir string
}

func (s billingShell) start(code string) script {
	s.Helper()
	r := recipe{T: s.T, node: new(clustertest.Node)} // holdfast.env has the addresses
	return r.start(fmt.Sprintf(". '%s/clients/billing/holdfast.env'\n%s", s.dir, code))
}

// TestCommandPagesWithTheRulesOfSetup runs each section's recipe, and each command that its text quotes.
func TestCommandPagesWithTheRulesOfSetup(t *testing.T) {
	t.Parallel()
	sh := billingShell{t, startSecured(t)}
	for section := range strings.SplitSeq(readCommandPages(t), "\n## ") {
		var code string
		for _, b := range codeBlocks(section, "sh", "text") {
			// The HTTP API is off by default, and "holdfast watch" never ends.
			if strings.Contains(b.code, "holdfast ") && !strings.HasPrefix(b.code, "holdfast: ") && !strings.Contains(b.code, "holdfast watch") {
				code += b.code
			}
		}
		for _, span := range matches(inlineCode.String(), fencedCode.ReplaceAllString(section, "")) {
			if commandLine.MatchString(span) && userProgram.MatchString(span) {
				code += span + "\n"
			}
		}
		if code == "" {
			continue
		}

		// One shell runs all stages of a pipeline, and has no file with which to run itself again.
		code = strings.NewReplacer("exec holdfast", "holdfast", `"$0" "$@"`, "true").Replace(code)
		if out := sh.start("key=billing/job\n" + code).finish(); !strings.Contains(out, "./") {
			t.Errorf("no program has run:\n%s", code)
		}
	}
}

// The nodes do not check their clocks, so the checklist must lead to the rule that depends on them.
func TestChecklistHasTheClocks(t *testing.T) {
	const heading = "How the leader decides on a run"
	if !strings.Contains(sectionOf(read(t, "docs/reference/jobs.md"), heading), "clocks must agree") {
		t.Fatalf("%q no longer has the rule for the clocks", heading)
	}
	if len(matches(`(?m)^\d+\. .*clocks.*(#how-the-leader-decides-on-a-run)`, read(t, "docs/production.md"))) == 0 {
		t.Error("the checklist has no item for the clocks")
	}
}

const freezeHeading = "Freeze deploys"

// TestLongFreeze runs each recipe for a freeze under the --max-lease that the production checklist gives it.
func TestLongFreeze(t *testing.T) {
	t.Parallel()
	freeze, _, _ := strings.Cut(jobRecipe(t, pipelinesPage, freezeHeading, "sh"), "\n")
	longLease := matches(`(--lease \w+)`, freeze)[0]
	shortLease := matches("freeze with `(--lease \\w+)`", sectionOf(read(t, pipelinesPage), freezeHeading))[0]
	checklist := sectionOf(read(t, "docs/production.md"), "Lower the maximum lease")
	for _, lease := range []string{longLease, shortLease} {
		if !strings.Contains(checklist, "freeze with `"+lease+"`") {
			t.Errorf("the checklist has no limit for a freeze with %s", lease)
		}
	}

	renewAndEndFreeze(t, newJobHost(t), freeze)

	lowered := newJobHost(t, "--max-lease", matches(`max-lease: (\w+)`, checklist)[0])
	code, _, errors := lowered.run(asClient("billing", freeze))
	if code == 0 || !strings.Contains(errors, "--max-lease") {
		t.Errorf("%s under the lower limit: got exit code %d and %q, want a refusal that names the limit", longLease, code, errors)
	}
	renewAndEndFreeze(t, lowered, strings.Replace(freeze, longLease, shortLease, 1))
}

// renewAndEndFreeze renews a freeze with the crontab's command, and ends the freeze as an admin. Anything that the command prints is cron's mail.
func renewAndEndFreeze(t *testing.T, h jobHost, freeze string) {
	h.expect(0, "", asClient("billing", freeze+"\necho $token >token"))
	h.expect(75, "", asClient("billing", "holdfast lock billing/production --wait 0s -- true"))
	_, token, _ := h.run("printf %s $(cat token)")

	crontab := jobRecipe(t, pipelinesPage, freezeHeading, "crontab")
	command := matches(`(?m)^0 \* \* \* \* app ([^%]*)$`, crontab)[0]
	renew := matches(`(?m)^(CREDENTIALS=.*\n)`, crontab)[0] + strings.Replace(command, "TOKEN", token, 1)
	code, output, errors := h.run(renew)
	if code != 0 || output+errors != "" {
		t.Fatalf("got exit code %d and the mail %q, want 0 and no mail", code, output+errors)
	}

	h.expect(77, "only the client that acquired the lock", asClient("ops", "holdfast release billing/production $1 2>&1"), token)
	end := matches("`(holdfast break [^`]*)`", sectionOf(read(t, pipelinesPage), freezeHeading))[0]
	h.expect(0, "broke lock", asClient("ops", "token=$1\n"+end), token)

	code, _, errors = h.run(renew)
	if code == 0 || errors == "" {
		t.Errorf("after the freeze: got exit code %d and the mail %q, want a failure and its cause", code, errors)
	}
	h.expect(0, "deployed", asClient("billing", "holdfast lock billing/production -- echo deployed"))
}

// A sampleScene is the state that a section's samples show. Its numbers are lines of the section's first shell example.
type sampleScene struct{ holders, waiters []int }

var sampleScenes = map[string]sampleScene{
	"Run one command at a time": {holders: []int{0}},
	"Limit a pool of workers":   {holders: []int{0, 0, 0, 0}, waiters: []int{0}},
	"Let readers share a lock":  {holders: []int{0, 0}, waiters: []int{1}},
	"Run one deploy at a time":  {holders: []int{0}, waiters: []int{0}},
	"Freeze deploys":            {waiters: []int{0}}, // it gets the key at once, but runs no program
	"Elect a primary":           {holders: []int{0}, waiters: []int{0}},
}

// TestCommandPageSamples compares each sample with the real output.
func TestCommandPageSamples(t *testing.T) {
	t.Parallel()
	dir, pages := startSecured(t), readCommandPages(t)
	compared := 0
	for heading, scene := range sampleScenes {
		t.Run(heading, func(t *testing.T) {
			sh := billingShell{t, dir}
			// Two sections use the same key.
			ownKeys := strings.NewReplacer("billing/", "billing/"+strings.Fields(heading)[0]+"/")
			section := ownKeys.Replace(sectionOf(pages, heading))
			lines := strings.Split(codeBlocks(section, "sh")[0].code, "\n")
			var callers []script
			for _, i := range scene.holders {
				callers = append(callers, sh.start(lines[i]).works())
			}
			for _, i := range scene.waiters {
				callers = append(callers, sh.start(lines[i]))
			}

			for _, sample := range codeBlocks(section, "console") {
				compared++
				command, want, _ := strings.Cut(strings.TrimPrefix(sample.code, "$ "), "\n")
				clustertest.Eventually(t, func() error {
					got := sh.start(command + " 2>&1 || true").finish()
					if !slices.Equal(stableLines(got), stableLines(want)) {
						return fmt.Errorf("%s has printed:\n%swant:\n%s", command, got, want)
					}
					return nil
				})
			}
			for _, caller := range callers {
				caller.finish()
			}
		})
	}
	if all := len(codeBlocks(pages, "console")); compared != all {
		t.Errorf("compared %d of %d samples", compared, all)
	}

	t.Run("a process is left", func(t *testing.T) {
		// The process ends when holdfast has named it.
		const leavesProcess = `CI=true holdfast lock billing/mail -- sh -c 'sleep 60 & echo $! >pid' 2>&1 | { head -n 1; kill "$(cat pid)"; cat; }`
		got := billingShell{t, dir}.start(leavesProcess).finish()
		sample := codeBlocks(sectionOf(pages, "Run a job with child processes"), "text")[0]
		if err := hasSampleLines(got, sample.code); err != nil {
			t.Error(err)
		}
	})
}
