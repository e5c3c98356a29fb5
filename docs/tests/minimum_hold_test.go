package tests

import (
	"regexp"
	"strings"
	"testing"
)

// With a wait of 0, a failover makes every machine miss a run. With that wait and the default lease, a machine that starts
// over 5 s late can repeat the run of one that is cut off.
func TestRecipesWithAMinimumHoldSetTheWaitAndTheLease(t *testing.T) {
	for _, recipe := range []struct{ file, line, options string }{
		{"docs/scheduled-jobs.md", `holdfast lock .*--at-least \d+m `, "--wait 10s --lease 1m "},
		{"docs/reference/cli.md", `holdfast lock .*--at-least \d+m `, "--wait 10s --lease 1m "},
		{"deploy/kubernetes/application/cronjob.yaml", `--at-least, \d+m,`, "--wait, 10s, --lease, 5m,"},
		{"client/README.md", `WithAtLeast\(\d`, "`WithWait(10*time.Second)`, `WithLease(time.Minute)`"},
		{"client/example_holders_test.go", `WithAtLeast\(\d`, "WithWait(10*time.Second), client.WithLease(time.Minute)"},
		{"client/python/README.md", `at_least=\d`, "wait=10, lease=60,"},
		{"client/typescript/README.md", `atLeastMs: \d`, "waitMs: 10_000, leaseMs: 60_000,"},
		{"client/java/README.md", `\s*\.atLeast\(Duration`, "waiting(Duration.ofSeconds(10)).withLease(Duration.ofMinutes(1))"},
	} {
		lines := regexp.MustCompile(".*"+recipe.line+".*").FindAllString(read(t, recipe.file), -1)
		if len(lines) == 0 {
			t.Errorf("%s has no recipe with a minimum hold", recipe.file)
		}
		for _, line := range lines {
			if !strings.Contains(line, recipe.options) {
				t.Errorf("%s: a recipe lacks %q: %s", recipe.file, recipe.options, line)
			}
		}
	}
}
