package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

const repository = "../../.."

func goFile(constraint, body string) *fstest.MapFile {
	if constraint != "" {
		constraint = "//go:build " + constraint + "\n\n"
	}
	return &fstest.MapFile{Data: []byte(constraint + "package p\n\n" + body)}
}

// A route's target that no tier's command reached would take its tests out of every run.
func TestEveryTestBelongsToATargetThatRuns(t *testing.T) {
	tests, err := scan(os.DirFS(repository))
	if err != nil {
		t.Fatal(err)
	}
	used := make(map[string]bool)
	for _, test := range tests {
		for _, target := range test.targets() {
			used[target] = true
		}
	}

	names := func(file, target string) bool {
		text, err := os.ReadFile(filepath.Join(repository, file))
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile(`(?m)^[^#]*[ "]` + target + `([ "]|$)`).Match(text)
	}
	dryRun := func(target string) string {
		out, err := exec.Command("make", "-C", repository, "--dry-run", target).CombinedOutput()
		if err != nil {
			t.Fatalf("make %s: %v\n%s", target, err, out)
		}
		return string(out)
	}
	forEachChange := dryRun("test") + dryRun("test-system") + dryRun("test-integration")
	everyNight := dryRun("test-nightly")

	for _, r := range routes {
		call := " run " + r.target + " -- "
		switch {
		case !used[r.target]:
			t.Errorf("%s has no tests", r.target)
		case r.tier == kubernetes:
		case !names(".github/workflows/ci.yml", r.target):
			t.Errorf("the workflow lacks %s", r.target)
		case r.tier == nightly && !strings.Contains(everyNight, call):
			t.Errorf("test-nightly does not run the tests of %s", r.target)
		case r.tier != nightly && !(strings.Contains(forEachChange, call) && names(".ci/run", r.target)):
			t.Errorf("test-integration or .ci/run does not run the tests of %s", r.target)
		}
	}
}

func TestFileAndDirectoryDecideTheTarget(t *testing.T) {
	tests, err := scan(fstest.MapFS{
		"new/a_test.go":                goFile("", "func TestA() {}; func FuzzB() {}; func Example() {}; func TestMain() {}; func Testimony() {}"),
		"new/b_linux_test.go":          goFile("integration", "func TestC() {}"),
		"new/c_test.go":                goFile("integration && nightly && unix", "func TestD() {}"),
		"new/testdata/a_test.go":       goFile("typo", "func TestIgnored() {}"),
		"short/a_test.go":              goFile("", "func TestE() {}"),
		"short/helper_test.go":         goFile("", "var few = testing."+"Short()"),
		"cluster/a_test.go":            goFile("", "func TestF() {}"),
		"cluster/inner/a_test.go":      goFile("", "func TestG() {}"),
		"client/conformance/a_test.go": goFile("linux", "func TestSuite() {}"),
		"deploy/go.mod":                {},
		"deploy/tests/a_test.go":       goFile("integration", "func TestH() {}"),
		"deploy/tests/old_test.go":     goFile("kubernetes", "func TestI() {}"),
	})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, test := range tests {
		got = append(got, test.name+" "+strings.Join(test.targets(), ",")+" "+strings.Join(arguments(tests[len(got):][:1])[2:], " "))
	}
	want := []string{
		"TestSuite test-conformance -run ^(TestSuite)$ ./client/conformance",
		"TestF test-system ./cluster", "TestG test ./cluster/inner",
		"TestH test-deploy -run ^(TestH)$ ./tests", "TestI test-kubernetes -run ^(TestI)$ ./tests",
		"TestA test ./new", "FuzzB test ./new", "Example test ./new",
		"TestC test-processes -run ^(TestC)$ ./new", "TestD test-cases -run ^(TestD)$ ./new", "TestE test,test-cases ./short",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestATestWithoutATierIsRefused(t *testing.T) {
	for name, constraint := range map[string]string{"a_test.go": "intergation", "b_test.go": "ignore", "c_test.go": "race", "d_darwin_test.go": ""} {
		_, err := scan(fstest.MapFS{name: goFile(constraint, "func TestA() {}")})
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s with %q: got %v", name, constraint, err)
		}
		if _, err := scan(fstest.MapFS{name: goFile(constraint, "func helper() {}")}); err != nil {
			t.Errorf("a helper in %s: %v", name, err)
		}
	}
}

func TestRunGoesOnAfterAFailure(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("deploy", 0o700); err != nil {
		t.Fatal(err)
	}
	tests := []test{{file: "a/a_test.go", module: ".", tier: fast}, {file: "deploy/a_test.go", module: "deploy", tier: fast}}
	err := run(tests, "test", nil, []string{"sh", "-c", `echo "$@" >ran; [ ! -d deploy ]`, "sh", "-args", "-flag"})
	ran, _ := os.ReadFile("deploy/ran")
	if err == nil || string(ran) != "-tags hashicorpmetrics . -args -flag\n" {
		t.Errorf("got %v, and the second module ran with %q", err, ran)
	}
	if err := run(tests, "test", []string{"misspelled"}, []string{"true"}); err == nil {
		t.Error("a run without tests has passed")
	}
}

func TestRepeatSharesTheBudget(t *testing.T) {
	took := map[string]time.Duration{"quick": time.Millisecond, "slow": time.Second, "slower": time.Minute}
	tallies := []*tally{{name: "slower"}, {name: "slow"}, {name: "skipped"}, {name: "quick"}}
	spent, err := repeat(tallies, 300, 100*time.Second, func(t *tally, n int) error {
		t.spent += time.Duration(n) * took[t.name]
		t.count([]byte(strings.Repeat("--- PASS: "+strings.TrimSuffix(t.name, "skipped")+" (0.00s)\n", n)), false)
		return nil
	})

	var runs []int
	for _, t := range tallies {
		runs = append(runs, t.runs)
	}
	if err != nil || !slices.Equal(runs, []int{1, 41, 0, 300}) || spent > 100*time.Second+batchTime {
		t.Errorf("the runs are %v after %v: %v", runs, spent, err)
	}

	broken := errors.New("does not compile")
	if _, err := repeat([]*tally{{}}, 1, time.Hour, func(*tally, int) error { return broken }); err != broken {
		t.Errorf("got %v", err)
	}
}

func TestEachFailureIsCounted(t *testing.T) {
	const pass, fail = "--- PASS: TestA (0.00s)\n", "--- FAIL: TestA (0.00s)\n    --- FAIL: TestA/case (0.00s)\n"
	for out, want := range map[string][2]int{pass + fail + pass + fail: {4, 2}, pass + "panic: deadlock\n": {2, 1}} {
		got := tally{name: "TestA"}
		got.count([]byte(out), true)
		if [2]int{got.runs, got.failures} != want || report([]*tally{&got}) == nil {
			t.Errorf("%q: %d runs and %d failures", out, got.runs, got.failures)
		}
	}
}
