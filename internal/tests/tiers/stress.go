package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// batchTime is about how long one process repeats a test. A shorter batch would spend more on starting processes.
const batchTime = 2 * time.Second

// A tally counts the runs of one test.
type tally struct {
	test
	runs, failures int
	skipped        bool // it was skipped, or is an example without output
	spent          time.Duration
}

// stress repeats the tests that have changed, and prints how often each has run and failed.
func stress(tests []test, args []string) error {
	flags := flag.NewFlagSet("stress", flag.ExitOnError)
	since := flags.String("since", "HEAD", "repeat the tests that were added or changed since this `commit`")
	count := flags.Int("count", 300, "the most runs of each test")
	budget := flags.Duration("budget", 15*time.Minute, "the time after which no further run begins, without that of the builds")
	_ = flags.Parse(args) // it exits at an error

	changed, err := changedSince(tests, *since)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "stress")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	// The slow tests of a later tier would use up the time with their first runs, so each tier may take its share of what is left.
	var groups [][]*tally
	for _, tier := range []tier{fast, integration, nightly} {
		var group []*tally
		for _, t := range changed {
			if t.tier == tier {
				group = append(group, &tally{test: t})
			}
		}
		if len(group) > 0 {
			groups = append(groups, group)
		}
	}

	b := binaries{dir: dir, built: make(map[string]string)}
	left := *budget
	var failures []error
	for i, group := range groups {
		spent, err := repeat(group, *count, left/time.Duration(len(groups)-i), b.runBatch)
		if err != nil {
			return err
		}
		left -= spent
		failures = append(failures, report(group))
	}
	return errors.Join(failures...)
}

// repeat shares a budget among tests: the one that has had the least time runs next. runBatch runs a test n times, and
// adds the result to its tally.
func repeat(tallies []*tally, count int, budget time.Duration, runBatch func(t *tally, n int) error) (spent time.Duration, err error) {
	unfinished := slices.Clone(tallies)
	for len(unfinished) > 0 && spent < budget {
		next := slices.MinFunc(unfinished, func(a, b *tally) int { return cmp.Compare(a.spent, b.spent) })
		n := 1
		if next.runs > 0 {
			n = max(int(batchTime*time.Duration(next.runs)/next.spent), 1)
		}

		before := next.spent
		if err := runBatch(next, min(n, count-next.runs)); err != nil {
			return spent, err
		}
		spent += next.spent - before
		unfinished = slices.DeleteFunc(unfinished, func(t *tally) bool { return t.runs >= count || t.skipped })
	}
	return spent, nil
}

// binaries builds the test binary of each package and tier once.
type binaries struct {
	dir   string
	built map[string]string
}

func (b binaries) of(t test) (string, error) {
	key := t.dir() + " " + string(t.tier)
	if binary, exists := b.built[key]; exists {
		return binary, nil
	}

	// The perturbed scheduler slows each mutex down, which the tests of later tiers would notice in real time.
	command := []string{"go", "test"}
	if t.tier == fast {
		shake, err := filepath.Abs(".ci/shake")
		if err != nil {
			return "", err
		}
		command = []string{shake}
	}

	fmt.Println("building", key)
	binary := filepath.Join(b.dir, fmt.Sprint(len(b.built), ".test"))
	cmd := exec.Command(command[0], append(command[1:], "-c", "-vet=off", "-o", binary, "-tags", strings.Join(t.tier.tags(), ","), t.pkg())...)
	cmd.Dir = t.module
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", key, err, out)
	}
	b.built[key] = binary
	return binary, nil
}

// runBatch runs a test n times in one process, and prints the output of the first batch that fails.
func (b binaries) runBatch(t *tally, n int) error {
	binary, err := b.of(t.test)
	if err != nil {
		return err
	}

	cmd := exec.Command(binary, "-test.v", "-test.short", "-test.timeout=15m", "-test.run=^"+t.name+"$", fmt.Sprint("-test.count=", n))
	cmd.Dir = t.dir()
	began := time.Now()
	out, err := cmd.CombinedOutput()
	t.spent += time.Since(began)

	if err != nil && t.failures == 0 {
		fmt.Printf("%s\n%s: %v\n", out, t.name, err)
	}
	t.count(out, err != nil)
	return nil
}

// count adds the verbose output of a batch. A process that has failed without saying so, as after a crash, counts as one failure.
func (t *tally) count(out []byte, hasFailed bool) {
	results := func(kind string) int {
		return len(regexp.MustCompile(`(?m)^--- `+kind+`: `+t.name+` \(`).FindAll(out, -1))
	}
	failures := results("FAIL")
	if hasFailed {
		failures = max(failures, 1)
	}

	runs := results("PASS") + failures
	t.runs += runs
	t.failures += failures
	t.skipped = runs == 0
}

// report prints the tallies, and returns an error if a test has failed.
func report(tallies []*tally) error {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "RUNS\tFAILED\tPACKAGE\tTEST")
	var failures []error
	for _, t := range tallies {
		remark := ""
		if t.skipped {
			remark = " (skipped)"
		} else if t.runs == 0 {
			remark = " (no time was left)"
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%s%s\n", t.runs, t.failures, t.dir(), t.name, remark)
		if t.failures > 0 {
			failures = append(failures, fmt.Errorf("%s has failed in %d of %d runs", t.name, t.failures, t.runs))
		}
	}
	return errors.Join(append(failures, w.Flush())...)
}
