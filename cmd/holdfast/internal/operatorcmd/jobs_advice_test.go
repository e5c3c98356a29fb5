package operatorcmd

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// advice returns the values in the row of a page's table that begins with a text.
func advice(t *testing.T, page, row string) (values []string) {
	t.Helper()
	text, err := os.ReadFile("../../../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	cells := regexp.MustCompile(`(?m)^\| ` + row + `[^|]*\| (.*) \|$`).FindSubmatch(text)
	if cells == nil {
		t.Fatalf("%s has no row for %q", page, row)
	}
	return strings.Split(strings.ReplaceAll(string(cells[1]), "`", ""), " | ")
}

func parseDuration(t *testing.T, text string) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestAdvisedCheckNoticesOneLostRun runs a job on three machines with the values of "Choose the values", and checks it as
// the manual advises. The lost run follows the latest possible success, which is the most likely to hide it.
func TestAdvisedCheckNoticesOneLostRun(t *testing.T) {
	for _, job := range []struct {
		row, checkSchedule   string
		interval, checkAfter time.Duration
		speedup              int // shortens all times, because even virtual days take minutes
	}{
		{"daily", "30 6 * * *", 24 * time.Hour, 210 * time.Minute, 60},
		{"hourly", "55 * * * *", time.Hour, 55 * time.Minute, 4},
		{"every 5 minutes", "4-59/5 * * * *", 5 * time.Minute, 4 * time.Minute, 1},
		{"every minute", "* * * * *, after sleep 55", time.Minute, 55 * time.Second, 1},
	} {
		t.Run(job.row, func(t *testing.T) {
			t.Parallel()
			check := advice(t, "watch-jobs.md", job.row)
			if check[0] != job.checkSchedule {
				t.Fatalf("the manual checks at %q", check[0])
			}
			values := advice(t, "scheduled-jobs.md", job.row)
			shorten := func(d time.Duration) time.Duration { return d / time.Duration(job.speedup) }
			period := shorten(parseDuration(t, values[0]))
			atMost := shorten(parseDuration(t, strings.Replace(values[1], "twice its longest run", "1h", 1)))
			lease := shorten(parseDuration(t, values[2]))
			maxAge := shorten(parseDuration(t, check[1]))

			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				o := operator{t, c, []string{c.Nodes[0].Admin}}
				machines := []*client.Client{c.Client(), c.Client(), c.Client()}

				// Attempts hang until the given one, which succeeds at the last moment. With 0, no machine calls the job.
				for _, run := range []struct{ succeedsAt, code int }{{3, 0}, {0, exitNoSuccess}, {1, 0}, {4, exitNoSuccess}} {
					due := time.Now()
					attempts := 0
					attempt := func(ctx context.Context) error {
						attempts++
						if attempts < run.succeedsAt {
							<-ctx.Done()
							return ctx.Err()
						}
						time.Sleep(atMost - time.Second)
						return nil
					}
					var calls sync.WaitGroup
					for _, cl := range machines[:min(run.succeedsAt, len(machines))] {
						calls.Go(func() {
							_, _ = cl.Once(t.Context(), "billing/report", period, attempt, client.WithAtMost(atMost), client.WithLease(lease))
						})
					}

					time.Sleep(shorten(job.checkAfter))
					for _, selection := range []string{"billing/report", "--prefix billing/"} {
						o.exits(run.code, fmt.Sprint("jobs ", selection, " --max-age ", maxAge))
					}
					calls.Wait()
					time.Sleep(time.Until(due.Add(shorten(job.interval))))
				}
			})
		})
	}
}
