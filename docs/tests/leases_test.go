//go:build integration

package tests

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// TestLeasesSurviveTheirOutages checks each row of the page's table in virtual time. The outage begins just before a renewal.
func TestLeasesSurviveTheirOutages(t *testing.T) {
	duration := func(text string) time.Duration {
		d, err := time.ParseDuration(strings.NewReplacer(" min", "m", " s", "s").Replace(text))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	rows := regexp.MustCompile(`(?m)^\| (\d+ \w+) \| ([\d.]+ \w+) \|`).FindAllStringSubmatch(read(t, leasesPage), -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of leases")
	}

	for _, row := range rows {
		lease, outage := duration(row[1]), duration(row[2])
		t.Run(lease.String(), func(t *testing.T) {
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				err := c.Client().Do(t.Context(), "import", func(ctx context.Context) error {
					leader, firstLeaseEnd := c.Leader(), time.Now().Add(lease)
					time.Sleep(min(lease/3, 85*time.Second) - virtual.Prompt)
					leader.Freeze()
					time.Sleep(outage)
					leader.Thaw()
					time.Sleep(time.Until(firstLeaseEnd))
					return context.Cause(ctx)
				}, client.WithLease(lease))
				if err != nil {
					t.Errorf("an outage of %v has stopped the job: %v", outage, err)
				}
			})
		})
	}
}

// TestOutageSamples runs the page's command, with a short lease, into an outage that does not end.
func TestOutageSamples(t *testing.T) {
	t.Parallel()
	page := read(t, leasesPage)
	r := recipe{T: t, node: clustertest.Start(t, 1).Nodes[0]}
	command := replaceOnce(t, strings.TrimSpace(codeBlocks(page, "sh")[0].code), "--lease 5m", "--lease 5s")
	job := r.start(command + " 2>&1 || echo exit code $?").works()
	r.node.Kill()

	var output string
	for !strings.Contains(output, "exit code") {
		line, err := job.stdout.ReadString('\n')
		if err != nil {
			t.Fatalf("%v, after the output:\n%s", err, output)
		}
		output += line
	}
	job.finish()

	if !strings.HasSuffix(output, "exit code 74\n") {
		t.Errorf("want exit code 74 after:\n%s", output)
	}
	cause := regexp.MustCompile(`: keep ".*`) // it depends on whether a renewal was in flight
	for _, sample := range codeBlocks(page, "text") {
		if err := hasSampleLines(cause.ReplaceAllString(output, ""), cause.ReplaceAllString(sample.code, "")); err != nil {
			t.Error(err)
		}
	}
}
