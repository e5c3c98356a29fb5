package tests

import (
	"strings"
	"testing"
)

// Each clause of the test for the kill mode is needed, so its copy in the help must not drift from the guide's.
func TestHelpHasTheGuidesTestForTheKillMode(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	section := sectionOf(read(t, "docs/guide.md"), "Choose the kill mode")
	quoted := strings.Join(matches(`(?m)^> (.*)$`, section), " ")
	if quoted == "" {
		t.Fatal("the guide quotes no test")
	}

	want := words(strings.ReplaceAll(quoted, "`", ""))
	if !strings.Contains(words(read(t, "docs/reference/cli.md")), want) {
		t.Errorf("holdfast help lock-signals lacks %q", want)
	}
}
