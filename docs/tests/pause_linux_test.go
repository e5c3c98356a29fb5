//go:build integration

package tests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// typed is a command of a console block, and the output that the page shows for it.
type typed struct{ command, output string }

// shownOutput returns a sample without the indentation of its list, and without the lines that stand for omitted output.
func shownOutput(sample string) string {
	return regexp.MustCompile(`(?m)^ *(\.\.\.\n)?`).ReplaceAllString(sample, "")
}

// transcript returns the commands in the console blocks of a section.
func transcript(t *testing.T, page, heading string) (steps []typed) {
	t.Helper()
	for _, b := range codeBlocks(sectionOf(read(t, page), heading), "console") {
		for _, step := range regexp.MustCompile(`(?m)^\$ `).Split(shownOutput(b.code), -1)[1:] {
			command, output, _ := strings.Cut(step, "\n")
			steps = append(steps, typed{command, output})
		}
	}
	if len(steps) == 0 {
		t.Fatalf("%q in %s shows no command", heading, page)
	}
	return steps
}

// TestPauseSamples runs the commands as the admin from "holdfast setup", while a job of the client billing holds its lock.
func TestPauseSamples(t *testing.T) {
	t.Parallel()
	const page = "docs/pause.md"
	sh := billingShell{t, startSecured(t)}
	job := sh.start("holdfast lock billing/import --lease 50s --label web1 -- ./import").works()
	start := sectionOf(read(t, page), "Start a pause")
	refused := typed{matches("`(holdfast lock [^`]+)`", start)[0], codeBlocks(start, "text")[0].code}

	for _, step := range slices.Concat(
		transcript(t, page, "Start a pause"),
		[]typed{refused},
		transcript(t, page, "Check for jobs under lost grants"),
		transcript(t, "docs/recovery.md", "Stop the jobs that have lost their locks"),
		transcript(t, page, "Shorten the pause after a backup"),
		transcript(t, page, "End the pause early"),
	) {
		got := sh.start(fmt.Sprintf(". '%s/clients/ops/holdfast.env'\n%s 2>&1 || test $? = 73", sh.dir, step.command)).finish()
		if !slices.Equal(stableLines(got), stableLines(step.output)) {
			t.Errorf("%s has printed:\n%swant:\n%s", step.command, got, step.output)
		}
	}
	job.finish()
}
