//go:build integration

package tests

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestOperationsSamples frees a stuck lock as the page says, and compares each sample of output with the real one.
func TestOperationsSamples(t *testing.T) {
	t.Parallel()
	c := clustertest.StartHTTP(t, 1)
	c.WaitReady()
	lock, err := openClient(t, c.Nodes[0]).Acquire(t.Context(), "jobs/report", client.WithLease(5*time.Minute))
	if err != nil {
		t.Fatal(err)
	}

	page := read(t, "docs/operations.md")
	_, section, _ := strings.Cut(page, "## Free a stuck lock\n")
	steps := codeBlocks(section, "sh")
	find := steps[0].code
	plainBreak := regexp.MustCompile(`--token \d+`).ReplaceAllString(steps[1].code, fmt.Sprint("--token ", lock.Token()))
	breakGracefully := strings.Replace(plainBreak, " --token", " --graceful --token", 1) // it prints the same, and does not wait
	breakAtOnce := strings.Replace(plainBreak, " --token", " --now --token", 1)

	commands := []string{
		"holdfast status", "holdfast member list", find, breakGracefully, find,
		breakAtOnce + "holdfast lock jobs/report -- true; holdfast history jobs/report",
	}
	samples := codeBlocks(page, "text")
	if len(samples) != len(commands) {
		t.Fatalf("the page has %d samples, want %d", len(samples), len(commands))
	}
	for i, command := range commands {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", command)
		cmd.Env = shellEnv(t, c.Nodes[0])
		out, err := cmd.Output()
		want := heading(samples[i].code)
		hasHeading := slices.ContainsFunc(strings.Split(string(out), "\n"), func(line string) bool { return heading(line) == want })
		if err != nil || !hasHeading {
			t.Errorf("%s: error %v, want a line %q in:\n%s", command, err, want, out)
		}
	}
}

// heading returns the first line of an output, without its padding and the words that vary between runs.
func heading(output string) string {
	line, _, _ := strings.Cut(output, "\n")
	return strings.Join(slices.DeleteFunc(strings.Fields(line), regexp.MustCompile(`[/:;)]|^\d`).MatchString), " ")
}
