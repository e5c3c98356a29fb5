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
	listed := matches(`(?m)^  ([a-z-]+) +\S`, runMake(t, "help"))
	for _, target := range makeTargets(t) {
		if !slices.Contains(listed, target) {
			t.Errorf(`"make help" lacks %s: end the line of its rule with "## " and a description`, target)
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

// The target runs several commands, and the failure of one must neither be lost nor skip another.
func TestRaceTargetReportsEachPart(t *testing.T) {
	parts := []string{"-skip TestEveryBitOf", "-run ^Test[A-L]", "-skip ^Test[A-L]"}
	for _, failing := range append(parts, "no part") {
		gotest := `sh -c 'echo "$$*"; echo "$$*" | grep -qvF -e "` + failing + `"' sh`
		out, err := exec.Command("make", "-s", "-C", "../..", "test-race", "GO=true", "GOTEST="+gotest).CombinedOutput()
		if (err != nil) != slices.Contains(parts, failing) {
			t.Errorf("%s fails, and make returns %v:\n%s", failing, err, out)
		}
		for _, part := range parts {
			if !strings.Contains(string(out), part) {
				t.Errorf("%s fails, and %s has not run:\n%s", failing, part, out)
			}
		}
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
