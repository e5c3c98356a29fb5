//go:build integration

package tests

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

// The commands that compute the end of a pause work with the date of GNU and of BusyBox.
func TestPauseTimes(t *testing.T) {
	commands := matches("`(date -[^`]+)`", read(t, "docs/pause.md"))
	pauses := []time.Duration{121 * time.Minute, 0}
	if len(commands) != len(pauses) {
		t.Fatalf("got %q, want %d commands", commands, len(pauses))
	}

	for _, date := range []string{"date ", "busybox date "} {
		for i, command := range commands {
			command = strings.ReplaceAll(command, "date ", date)
			earliest := time.Now().Add(pauses[i] - 2*time.Second) // date truncates, and can read a coarse clock
			out, err := exec.Command("sh", "-c", "export TZ=EST5; "+command).CombinedOutput()
			if err != nil {
				t.Fatalf("%s: %v: %s", command, err, out)
			}

			end, err := time.Parse(time.RFC3339, strings.TrimSpace(string(out)))
			if err != nil || end.Before(earliest) || time.Until(end) > pauses[i] {
				t.Errorf("%s: got %q, want the time in %v", command, out, pauses[i])
			}
		}
	}
}
