//go:build integration && nightly

package clustertest

import (
	"regexp"
	"strings"
	"testing"
)

// blocksOf returns a section's code blocks that are in the language, without the indentation that they have in a list.
func blocksOf(t *testing.T, page, heading, language string) (blocks []string) {
	t.Helper()
	fenced := regexp.MustCompile("(?s)( *)```" + language + "\n(.*?) *```")
	for _, m := range fenced.FindAllStringSubmatch(section(t, page, heading), -1) {
		indentation := regexp.MustCompile("(?m)^" + m[1])
		blocks = append(blocks, indentation.ReplaceAllString(m[2], ""))
	}
	if len(blocks) == 0 {
		t.Fatalf("%q in %s has no %s block", heading, page, language)
	}
	return blocks
}

// blockOf returns the first of blocksOf.
func blockOf(t *testing.T, page, heading, language string) string {
	t.Helper()
	return blocksOf(t, page, heading, language)[0]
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

// transcriptOf returns the commands of a section's console blocks.
func transcriptOf(t *testing.T, page, heading string) (steps []typedCommand) {
	t.Helper()
	for _, block := range blocksOf(t, page, heading, "console") {
		for _, step := range regexp.MustCompile(`(?m)^\$ `).Split(block, -1)[1:] {
			command, output, _ := strings.Cut(step, "\n")
			steps = append(steps, typedCommand{command, samplePattern(output)})
		}
	}
	return steps
}
