//go:build integration

package tests

import (
	"regexp"
	"strings"
	"testing"
)

// varying matches what differs between two runs of a command: a hash, a holder's label, a number or duration, and a role.
var varying = regexp.MustCompile(`sha256:\w+|\S+/holdfast/\d+|\d[\d.hms]*|leader|follower`)

// stableWords returns the words of a command's output that every run prints.
func stableWords(text string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(text, "_")), " ")
}

// checkSample requires that a section of the manual shows a command's whole output. The sample may also have the output of
// other commands, such as kubectl.
func checkSample(t testing.TB, page, heading, out string) {
	t.Helper()
	_, section, _ := strings.Cut(read(t, page), "\n"+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")

	length := strings.Count(strings.TrimSpace(out), "\n") + 1
	for _, sample := range regexp.MustCompile("```text\n([^`]*)\n```").FindAllStringSubmatch(section, -1) {
		lines := strings.Split(sample[1], "\n")
		for end := length; end <= len(lines); end++ {
			if stableWords(strings.Join(lines[end-length:end], "\n")) == stableWords(out) {
				return
			}
		}
	}
	t.Errorf("%s does not show this output under %q:\n%s", page, heading, out)
}
