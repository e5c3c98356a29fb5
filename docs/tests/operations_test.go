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

// TestOperationsSamples runs the operator's commands that the pages show, and compares each sample of output with the real one.
func TestOperationsSamples(t *testing.T) {
	t.Parallel()
	c := clustertest.StartHTTP(t, 1, "--metrics-prefixes", matches(`metrics-prefixes: (.*)`, read(t, "docs/monitoring.md"))[0])
	c.WaitReady()
	node, dir := c.Nodes[0], t.TempDir()
	cl := openClient(t, node)
	hold := func(key string) (token string) {
		lock, err := cl.Acquire(t.Context(), key, client.WithLease(5*time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(lock.Token())
	}
	compare := func(command, sample string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", command)
		cmd.Env, cmd.Dir = shellEnv(t, node), dir
		out, err := cmd.Output()
		want := heading(strings.Replace(sample, " prod\n", " test\n", 1)) // the cluster's name
		hasHeading := slices.ContainsFunc(strings.Split(string(out), "\n"), func(line string) bool { return heading(line) == want })
		if err != nil || want == "" || !hasHeading {
			t.Errorf("%s: error %v, want a line %q in:\n%s", command, err, want, out)
		}
	}
	// follow runs a section's console sample, after the pairs of edits to its command.
	follow := func(page, title string, edits ...string) {
		t.Helper()
		samples := codeBlocks(sectionOf(read(t, "docs/"+page), title), "console")
		if len(samples) != 1 {
			t.Fatalf("%q in %s has %d samples, want 1", title, page, len(samples))
		}
		command, output, _ := strings.Cut(samples[0].code, "\n")
		command = strings.TrimPrefix(strings.TrimSpace(command), "$ ")
		compare(strings.NewReplacer(edits...).Replace(command), output)
	}

	inspect := sectionOf(read(t, "docs/operations.md"), "Inspect a cluster")
	compare(codeBlocks(inspect, "sh")[0].code, codeBlocks(inspect, "text")[0].code)
	follow("operations.md", "Inspect a cluster")
	follow("upgrading.md", "Upgrade a cluster")
	follow("load-balancers.md", "Give all nodes one name", "locks.example.com", node.Client)

	prefixes := codeBlocks(sectionOf(read(t, "docs/monitoring.md"), "Watch for hung jobs"), "sh", "text")
	scrape, want := strings.Replace(prefixes[0].code, "127.0.0.1:7422", node.Admin, 1), prefixes[1].code
	got, err := exec.CommandContext(t.Context(), "sh", "-ec", scrape).Output()
	if string(got) != want {
		t.Errorf("%s: error %v, output:\n%s\nwant:\n%s", scrape, err, got, want)
	}

	const stuck, token = "stuck-lock.md", "398006160136000"
	held := hold("jobs/report")
	follow(stuck, "Find the holder")
	follow(stuck, "Break the grant", token, held+" --graceful") // it prints the same, and does not wait
	follow(stuck, "Check the key")
	atOnce := codeBlocks(sectionOf(read(t, "docs/"+stuck), "Free the key at once"), "sh", "text")
	compare(strings.NewReplacer("jobs/report", "jobs/other", token, hold("jobs/other")).Replace(atOnce[0].code), atOnce[1].code)
	hold("tmp/a")
	follow(stuck, "Clear up after a runaway client")

	follow("backups.md", "Save a backup")
	follow("backups.md", "Check a backup", "locks.tar", "backups/*.tar")
	follow("backups.md", "Restore a backup", "holdfast snapshot restore", "holdfast snapshot save locks.tar; holdfast snapshot restore")
	follow("operations.md", "Find out who did what", "holdfast history", "holdfast lock nightly -- true; holdfast history")
	follow("performance.md", "Measure it yourself", "256", "1", "3s", "100ms")
}

// TestHourlyBackup runs the crontab's command against a secured node. Anything that it prints is cron's mail.
func TestHourlyBackup(t *testing.T) {
	t.Parallel()
	crontab := jobRecipe(t, "docs/backups.md", "Save a backup every hour", "crontab")
	command := matches(`(?m)^0 \* \* \* \* root ([^%]*)$`, crontab)[0] // cron turns % into a newline
	backup := matches(`(?m)^(CREDENTIALS=.*\n)`, crontab)[0] + strings.Replace(command, " /var/backups/", " ", 1)

	h := newJobHost(t)
	code, output, errors := h.run(backup)
	if code != 0 || output+errors != "" {
		t.Fatalf("got exit code %d and the mail %q, want 0 and no mail", code, output+errors)
	}
	h.expect(0, "^700\n$", "stat -c %a holdfast")
	h.expect(0, "cluster id", "holdfast snapshot inspect holdfast/*.tar")

	code, _, errors = h.run(strings.Replace(backup, "/ops/", "/billing/", 1))
	if code == 0 || errors == "" {
		t.Errorf("without an admin's credentials: got exit code %d and the mail %q, want a failure and its cause", code, errors)
	}
}

// heading returns the first line of an output, without its padding and the words that vary between runs.
func heading(output string) string {
	line, _, _ := strings.Cut(output, "\n")
	return strings.Join(slices.DeleteFunc(strings.Fields(line), regexp.MustCompile(`[/:;)]|^\d`).MatchString), " ")
}

// The upgrade repeats the step that clustertest runs from "Rolling restart".
func TestUpgradeRepeatsTheRollingRestart(t *testing.T) {
	step := codeBlocks(sectionOf(read(t, "docs/operations.md"), "Rolling restart"), "sh")[0].code
	if !strings.Contains(sectionOf(read(t, "docs/upgrading.md"), "Upgrade a cluster"), step) {
		t.Errorf("docs/upgrading.md lacks this step:\n%s", step)
	}
}
