//go:build integration

package clustertest

import (
	"regexp"
	"strings"
	"testing"
)

// blockOf returns the first code block of a section that is in the language.
func blockOf(t *testing.T, page, heading, language string) string {
	t.Helper()
	block := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(section(t, page, heading))
	if block == nil {
		t.Fatalf("%q in %s has no %s block", heading, page, language)
	}
	return block[1]
}

// sampleOf returns a pattern for the output that a section shows.
func sampleOf(t *testing.T, page, heading string) string {
	t.Helper()
	return samplePattern(blockOf(t, page, heading, "text"))
}

// samplePattern matches the lines of a sample in their order. Numbers, padding, roles and the build may differ between runs.
// A line "..." stands for omitted output.
func samplePattern(sample string) string {
	varying := regexp.MustCompile(`v\d[^,\s]+|linux/\w+|\d+(\\\.\d+)*| +|leader|follower`)
	var lines []string
	for line := range strings.Lines(sample) {
		if line == "...\n" {
			continue
		}
		lines = append(lines, "^"+varying.ReplaceAllStringFunc(regexp.QuoteMeta(line), func(word string) string {
			switch {
			case word[0] == ' ':
				return " +"
			case word[0] >= '0' && word[0] <= '9':
				return `[\d.]+`
			case word == "leader" || word == "follower":
				return "(leader|follower)"
			default:
				return `\S+`
			}
		}))
	}
	return "(?ms)" + strings.Join(lines, ".*")
}

// A typedCommand is a command of a console block, with a pattern for its output.
type typedCommand struct{ command, output string }

// transcriptOf returns the commands of a section's console block.
func transcriptOf(t *testing.T, page, heading string) (steps []typedCommand) {
	t.Helper()
	for _, step := range regexp.MustCompile(`(?m)^\$ `).Split(blockOf(t, page, heading, "console"), -1)[1:] {
		command, output, _ := strings.Cut(step, "\n")
		steps = append(steps, typedCommand{command, samplePattern(output)})
	}
	return steps
}
