package tests

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
)

const cronJob = "deploy/kubernetes/application/cronjob.yaml"

// holdSyntaxes has, for each language, the pattern of a minimum hold in a recipe.
var holdSyntaxes = map[string]string{
	"shell":      `holdfast,? lock.* --at-least,? (\d+[smh])\b`,
	"Go":         `WithAtLeast\((\d[^)]*)`,
	"Python":     `at_least=(\d+)`,
	"TypeScript": `atLeast(Ms: \d[^,}]*)`,
	"Java":       `atLeast\((Duration[^)]*)`,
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

// Readers change a recipe's schedule and keep its hold, so each says which intervals it suits, and where to find others.
func TestRecipesWithAMinimumHoldNeedOnlyThatAndNameTheirInterval(t *testing.T) {
	setsMore := regexp.MustCompile(`(?i)(wait|waiting|lease)(\(|=|Ms|,? \d)`)
	linksToRule := regexp.MustCompile(`clients\.md#minimum-hold|"Minimum hold" in `)
	// It has only the command's examples.
	exempt := []string{"docs/reference/cli.md"}

	found := map[string]bool{}
	for _, name := range append(files(t, ".md"), cronJob, "client/example_holders_test.go") {
		if slices.Contains(exempt, name) {
			continue
		}

		for section := range strings.SplitSeq(read(t, name), "\n##") {
			text := strings.Join(strings.Fields(strings.NewReplacer("//", "", " # ", " ").Replace(section)), " ")
			for line := range strings.Lines(section) {
				for language, syntax := range holdSyntaxes {
					hold := optionDuration(syntax, line)
					if hold == 0 {
						continue
					}
					found[language] = true

					interval := fmt.Sprintf("every %.0f minutes or less often", 2*hold.Minutes())
					switch {
					case setsMore.MatchString(line):
						t.Errorf("%s: the recipe overrides a default that fits its hold: %s", name, line)
					case !strings.Contains(text, interval):
						t.Errorf("%s: the section %.40q lacks %q", name, text, interval)
					case !linksToRule.MatchString(text):
						t.Errorf(`%s: the section %.40q does not lead to "Minimum hold"`, name, text)
					}
				}
			}
		}
	}
	if len(found) != len(holdSyntaxes) {
		t.Errorf("found recipes only for %v", found)
	}
}

func TestLatestPodOfTheCronJobEndsItsWaitWithinTheHold(t *testing.T) {
	manifest := read(t, cronJob)
	hold := optionDuration(holdSyntaxes["shell"], manifest)
	wait := clientconf.DefaultWait(client.DefaultWait, hold)
	late := latestStart(manifest, wait) + wait
	if late >= hold || !strings.Contains(manifest, fmt.Sprintf(" %.0f s late", late.Seconds())) {
		t.Errorf("a pod can ask for the key %v late, which the manifest must say and its hold of %v must exceed", late, hold)
	}
}

func TestEachScheduleOfTheCronJobFitsItsHold(t *testing.T) {
	row := regexp.MustCompile(`(?m)^\| every (\d*).* \| (\w+) \| (\d+) \| (\d+) \|$`)
	page := strings.ReplaceAll(read(t, "deploy/kubernetes/application/README.md"), "`", "")
	rows := row.FindAllStringSubmatch(page, -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of schedules")
	}

	for _, m := range rows {
		minutes, _ := strconv.Atoi(cmp.Or(m[1], "1"))
		hold, _ := time.ParseDuration(m[2])
		wait := clientconf.DefaultWait(client.DefaultWait, hold)
		late := latestStart(fmt.Sprintf("startingDeadlineSeconds: %s\nbackoffLimit: %s", m[3], m[4]), wait) + wait
		if late >= hold || 2*hold > time.Duration(minutes)*time.Minute {
			t.Errorf("%s: the hold must exceed %v, and be at most half the interval", m[0], late)
		}
	}
}
