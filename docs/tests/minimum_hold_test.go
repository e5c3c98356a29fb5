package tests

import (
	"regexp"
	"strings"
	"testing"
)

// With a wait of 0, a failover makes every machine miss a run. A longer wait than 10 s could outlast the default lease.
func TestRecipesWithAMinimumHoldWaitTenSeconds(t *testing.T) {
	for _, recipe := range []struct{ file, hold, wait string }{
		{"docs/scheduled-jobs.md", `holdfast lock .*--at-least \d+m `, "--wait 10s "},
		{"docs/reference/cli.md", `holdfast lock .*--at-least \d+m `, "--wait 10s "},
		{"deploy/kubernetes/application/cronjob.yaml", `--at-least, \d+m,`, "--wait, 10s,"},
		{"client/README.md", `WithAtLeast\(\d`, "WithWait(10*time.Second)"},
		{"client/example_holders_test.go", `WithAtLeast\(\d`, "WithWait(10*time.Second)"},
		{"client/python/README.md", `at_least=\d`, "wait=10,"},
		{"client/typescript/README.md", `atLeastMs: \d`, "waitMs: 10_000,"},
		{"client/java/README.md", `\.atLeast\(Duration`, "waiting(Duration.ofSeconds(10))"},
	} {
		lines := regexp.MustCompile(".*"+recipe.hold+".*").FindAllString(read(t, recipe.file), -1)
		if len(lines) == 0 {
			t.Errorf("%s has no recipe with a minimum hold", recipe.file)
		}
		for _, line := range lines {
			if !strings.Contains(line, recipe.wait) {
				t.Errorf("%s: a recipe lacks %q: %s", recipe.file, recipe.wait, line)
			}
		}
	}
}
