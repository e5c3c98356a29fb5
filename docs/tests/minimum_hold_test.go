package tests

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	cronJob       = "deploy/kubernetes/application/cronjob.yaml"
	holdTablePage = "docs/clients.md"
)

// A holdSyntax has, for one language, a pattern for each option of a recipe with a minimum hold.
type holdSyntax struct{ hold, wait, lease string }

var holdSyntaxes = map[string]holdSyntax{
	"shell":      {`--at-least,? (\d+[smh])\b`, `--wait,? (\w+)`, `--lease,? (\w+)`},
	"Go":         {`WithAtLeast\((\d[^)]*)`, `WithWait\(([^)]*)`, `WithLease\(([^)]*)`},
	"Python":     {`at_least=(\d+)`, `wait=(\d+)`, `lease=(\d+)`},
	"TypeScript": {`atLeast(Ms: \d[^,}]*)`, `wait(Ms: [^,}]*)`, `lease(Ms: [^,}]*)`},
	"Java":       {`atLeast\((Duration[^)]*)`, `waiting\(([^)]*)`, `withLease\(([^)]*)`},
}

// optionDuration returns the duration that the pattern finds in a recipe, or 0 without a match.
func optionDuration(pattern, recipe string) time.Duration {
	found := matches(pattern, recipe)
	if len(found) == 0 {
		return 0
	}
	text := strings.ReplaceAll(found[0], "_", "")
	if d, err := time.ParseDuration(text); err == nil {
		return d
	}

	d := time.Second
	for name, unit := range map[string]time.Duration{"Ms": time.Millisecond, "Minute": time.Minute, "Hour": time.Hour} {
		if strings.Contains(text, name) {
			d = unit
		}
	}
	for _, digits := range matches(`(\d+)`, text) {
		factor, _ := strconv.Atoi(digits)
		d *= time.Duration(factor)
	}
	return d
}

// latestStart returns how late the last pod of a CronJob can start, if each earlier one has used up its wait.
// Kubernetes replaces a failed pod after 10 s, and doubles that delay each time.
func latestStart(manifest string, wait time.Duration) time.Duration {
	late := optionDuration(`startingDeadlineSeconds: (\d+)`, manifest)
	retries, _ := strconv.Atoi(matches(`backoffLimit: (\d+)`, manifest)[0])
	for retry := range retries {
		late += wait + 10*time.Second<<retry
	}
	return late
}

func TestRecipesWithAMinimumHoldFitTheirWaitAndLeaseToIt(t *testing.T) {
	const shortestLease = 15 * time.Second // with which docs/guarantees.md promises that no job is stopped
	// Other lines only name the option. "Change X to Y" quotes a faulty recipe before the right one.
	isRecipe := regexp.MustCompile(`(?i)holdfast,? lock|wait(ing\(|\(|=|Ms)|--wait \d`)
	faultyQuote := regexp.MustCompile("(?i)change `[^`]*` to")

	found := map[string]bool{}
	for _, name := range append(files(t, ".md"), cronJob, "client/example_holders_test.go") {
		text := regexp.MustCompile(`\n\s+\.`).ReplaceAllString(read(t, name), ".") // Java's chains of calls
		for line := range strings.Lines(faultyQuote.ReplaceAllString(text, "")) {
			for language, syntax := range holdSyntaxes {
				hold := optionDuration(syntax.hold, line)
				if hold == 0 || !isRecipe.MatchString(line) {
					continue
				}
				found[language] = true

				wait := optionDuration(syntax.wait, line)
				lease := optionDuration(syntax.lease, line)
				switch {
				case wait != min(10*time.Second, hold/3).Truncate(time.Second):
					t.Errorf("%s: a wait of %v can miss a run in a failover, or repeat it: %s", name, wait, line)
				case lease < min(time.Minute, hold):
					t.Errorf("%s: with a lease of %v, a late machine can repeat the run of one that is cut off: %s", name, lease, line)
				case lease < shortestLease:
					t.Errorf("%s: with a lease of %v, a brief outage stops the job: %s", name, lease, line)
				case lease > max(hold, shortestLease):
					t.Errorf("%s: with a lease of %v, a crash can cost the next run: %s", name, lease, line)
				case name == cronJob && lease <= latestStart(text, wait)+wait:
					t.Errorf("%s: a pod can start %v late and wait for %v, which outlasts the lease of %v", name, latestStart(text, wait), wait, lease)
				}
			}
		}
	}
	if len(found) != len(holdSyntaxes) {
		t.Errorf("found recipes only for %v", found)
	}
}

// Readers change a recipe's schedule and keep its values, so each says which intervals it suits, and where the others are.
// Copies of the table's formula would drift apart.
func TestAdviceOnAMinimumHoldLeadsToTheTable(t *testing.T) {
	advisesWait := regexp.MustCompile(`wait of 10 s|--wait,? 10s|WithWait\(10\*|wait=10\b|waitMs: 10_000|waiting\(Duration.ofSeconds\(10\)`)
	namesHold := regexp.MustCompile(`(?i)minimum hold|at[-_]?least`)
	linksToTable := regexp.MustCompile(`clients\.md#minimum-hold|"Minimum hold" in `)
	formula := regexp.MustCompile(`a third of (the hold|it|d|--at-least)\b`)
	// The first has the table, and the others have tests of their own or quote an old recipe.
	exempt := []string{holdTablePage, "docs/reference/cli.md", "docs/reference/earlier-releases.md"}

	for _, name := range append(files(t, ".md"), cronJob, "client/acquireoptions.go", "client/example_holders_test.go") {
		sections := []string{read(t, name)}
		if path.Ext(name) == ".md" {
			sections = strings.Split(sections[0], "\n##")
		}
		for _, section := range sections {
			text := strings.Join(strings.Fields(strings.NewReplacer("//", "", " # ", " ").Replace(section)), " ")
			if name != holdTablePage && formula.MatchString(text) {
				t.Errorf("%s: the section %.40q repeats the formula", name, text)
			}
			if slices.Contains(exempt, name) || !advisesWait.MatchString(text) || !namesHold.MatchString(text) {
				continue
			}

			if !linksToTable.MatchString(text) {
				t.Errorf("%s: the section %.40q does not lead to the table", name, text)
			}
			hold := 60 * optionDuration(`a d of (\d+) minutes`, text) // in the comment of WithAtLeast
			for _, syntax := range holdSyntaxes {
				hold = max(hold, optionDuration(syntax.hold, text))
			}
			want := fmt.Sprintf("every %.0f minutes or less often", 2*hold.Minutes())
			if hold > 0 && !strings.Contains(text, want) {
				t.Errorf("%s: the section %.40q lacks %q", name, text, want)
			}
		}
	}
}

func TestHelpHasTheFirstRowsOfTheMinimumHoldTable(t *testing.T) {
	squeeze := strings.NewReplacer(" ", "", "|", "", "min", "m").Replace
	help := squeeze(read(t, "docs/reference/cli.md"))
	rows := matches(`(?m)^(\| every .*)$`, read(t, holdTablePage))
	if len(rows) != 2 {
		t.Fatalf("the table's rows are %q", rows)
	}
	for _, row := range rows {
		if !strings.Contains(help, squeeze(row)+"\n") {
			t.Errorf("holdfast lock --help lacks the row %s", row)
		}
	}
}
