package tests

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestAdvisedAttemptsFit adds up the slowest attempts that each row of "Choose the values" promises room for. A run that hangs may ignore
// its signal. It then keeps the key for --kill-after under the command, and for the rest of its lease in a program.
func TestAdvisedAttemptsFit(t *testing.T) {
	cells := func(page, row string) []string {
		text := strings.NewReplacer("`", "", "twice its longest run", "1h").Replace(read(t, page))
		return strings.Split(matches(`(?m)^\| `+row+`[^|]*\| (.*) \|$`, text)[0], " | ")
	}
	duration := func(text string) time.Duration {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	killAfter := duration(cells("docs/reference/cli.md", "--kill-after")[1])

	// TestAdvisedCheckNoticesOneLostRun compares the times of the checks with the manual.
	for row, job := range map[string]struct{ interval, checkAfter time.Duration }{
		"daily":           {24 * time.Hour, 210 * time.Minute},
		"hourly":          {time.Hour, 55 * time.Minute},
		"every 5 minutes": {5 * time.Minute, 4 * time.Minute},
		"every minute":    {time.Minute, 55 * time.Second},
	} {
		values := cells("docs/scheduled-jobs.md", row)
		period, atMost, lease := duration(values[0]), duration(values[1]), duration(values[2])
		attempts, err := strconv.Atoi(values[3])
		if err != nil {
			t.Fatal(err)
		}

		success := time.Duration(attempts-1)*(atMost+max(killAfter, lease)) + atMost
		if success+period >= job.interval {
			t.Errorf("%s: a success after %v skips the next run", row, success)
		}
		if success >= job.checkAfter {
			t.Errorf("%s: a success after %v comes after the check", row, success)
		}
		if age := duration(cells("docs/watch-jobs.md", row)[2]); job.interval+success > age {
			t.Errorf("%s: a success after %v fails a continuous check of %v", row, success, age)
		}
	}
}
