package tests

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// makeTargets returns the sorted names of the Makefile's targets.
func makeTargets(t *testing.T) []string {
	rules := matches(`(?m)^([a-z][a-z -]*):(?:[^=]|$)`, read(t, "Makefile"))
	targets := strings.Fields(strings.Join(rules, " "))
	slices.Sort(targets)
	return slices.Compact(targets)
}

func runMake(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command("make", append([]string{"--no-print-directory", "-C", "../.."}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("make %s: %v:\n%s", args, err, out)
	}
	return string(out)
}

func TestMakeHelpListsEachTargetOnce(t *testing.T) {
	help := runMake(t, "help")
	parts := strings.Fields(strings.Join(matches(`(?m)^    (.*)`, help), " "))
	listed := append(matches(`(?m)^  ([a-z-]+) +\S`, help), parts...)
	for _, target := range makeTargets(t) {
		if !slices.Contains(listed, target) {
			t.Errorf(`"make help" lacks %s: end the line of its rule with "## " and a description, or make it a part of a tier`, target)
		}
	}
	if len(listed) > len(makeTargets(t)) {
		t.Errorf(`"make help" repeats or invents a target: %s`, listed)
	}
}

func TestPlainMakeStartsACluster(t *testing.T) {
	out := runMake(t, "--dry-run")
	if !strings.Contains(out, "\nbin/holdfast dev\n") {
		t.Errorf("plain make would run:\n%s", out)
	}
}

func TestOnlyLocalFastTestsAreCached(t *testing.T) {
	for args, wantCached := range map[string]bool{
		"test": true, "test FRESH=0": true, "test CI=false": true,
		"test FRESH=1": false, "test CI=true": false, "test CI=true FRESH=0": false, "test-race": false, "test-processes": false,
	} {
		out := runMake(t, strings.Fields("--dry-run CI= FRESH= "+args)...)
		if cached := !strings.Contains(out, " -count=1 "); cached != wantCached {
			t.Errorf("make %s would run:\n%s", args, out)
		}
	}
}

// Each pair of targets divides the packages, so a change to one must not leave a package to neither.
func TestTargetsDivideThePackages(t *testing.T) {
	packages := func(target string) []string {
		return matches(`(?:holdfast-lock/holdfast| \.)/(\S+)`, runMake(t, "-s", "--old-file=build", target, "GOTEST=echo"))
	}
	for _, c := range []struct{ target, other, has, lacks string }{
		{"test", "test-system", "cluster/frontend", "cluster"},
		{"test-race", "test-races", "cluster/frontend", "internal/tests/systemtest"},
	} {
		first, second := packages(c.target), packages(c.other)
		if !slices.Contains(first, c.has) || slices.Contains(first, c.lacks) || !slices.Contains(second, c.lacks) || slices.Contains(second, c.has) {
			t.Errorf("%s runs %s, and %s runs %s", c.target, first, c.other, second)
		}
	}
}
