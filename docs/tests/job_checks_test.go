//go:build integration

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A jobHost runs the scripts of the page on scheduled jobs against a secured node of its own.
type jobHost struct {
	t           *testing.T
	credentials string // stands for /etc/holdfast
	dir         string // the working directory
}

func newJobHost(t *testing.T) jobHost {
	return jobHost{t: t, credentials: startSecured(t), dir: t.TempDir()}
}

// run runs a script with no environment but PATH, and returns its exit code, standard output and standard error.
func (h jobHost) run(script string, args ...string) (code int, output, errors string) {
	h.t.Helper()
	path := "PATH=" + filepath.Dir(clustertest.Binary(h.t)) + ":/usr/bin:/bin"
	script = strings.ReplaceAll(script, "/etc/holdfast", h.credentials)
	p := clustertest.StartProcess(h.t, nil, "env", append([]string{"-i", "-C", h.dir, path, "sh", "-c", script, "sh"}, args...)...)
	code = p.Wait(clustertest.Patience)
	return code, p.Out.String(), p.Err.String()
}

// expect waits until a script ends with an exit code and an output that matches a pattern. A node indexes a result a moment after
// it has answered the job.
func (h jobHost) expect(wantCode int, pattern, script string, args ...string) {
	h.t.Helper()
	clustertest.Eventually(h.t, func() error {
		code, output, errors := h.run(script, args...)
		if code != wantCode || !regexp.MustCompile(pattern).MatchString(output) {
			return fmt.Errorf("%s %q: got exit code %d, output %q and errors %q, want %d and %s", script, args, code, output, errors, wantCode, pattern)
		}
		return nil
	})
}

// runJob runs a scheduled job that exits with a code.
func (h jobHost) runJob(key string, code int) {
	h.t.Helper()
	got, _, errors := h.run(asClient("billing", fmt.Sprintf("holdfast lock %s --once 10m -- sh -c 'exit %d'", key, code)))
	if got != code {
		h.t.Fatalf("%s exited with %d, want %d: %s", key, got, code, errors)
	}
}

// asClient returns a script that first loads a client's credentials.
func asClient(name, script string) string {
	return ". /etc/holdfast/clients/" + name + "/holdfast.env\n" + script
}

// jobRecipe returns the first block in a language under a heading of the page.
func jobRecipe(t *testing.T, heading, language string) string {
	t.Helper()
	blocks := codeBlocks(sectionOf(read(t, scheduledJobsPage), heading), language)
	if len(blocks) == 0 {
		t.Fatalf("%q has no %s block", heading, language)
	}
	return blocks[0].code
}

// TestCheckOfAPrefix compares the check's line with the sample, and then retires the overdue job.
func TestCheckOfAPrefix(t *testing.T) {
	const heading = "Get an alert if a job stops succeeding"
	// The node's records must cover the age, so the test shortens it.
	shorten := strings.NewReplacer("26h", "5s")
	succeedAndCheck := asClient("billing", "holdfast lock billing/report --at-least 1s --wait 1m -- true &&\n"+shorten.Replace(jobRecipe(t, heading, "sh")))
	sample := shorten.Replace(jobRecipe(t, heading, "text"))

	h := newJobHost(t)
	h.runJob("billing/backup", 3)
	h.expect(1, "^"+regexp.QuoteMeta(sample)+"$", succeedAndCheck)

	forget := jobRecipe(t, "Retire a job", "sh")
	h.expect(77, "", asClient("billing", forget))
	h.expect(0, "billing/backup", asClient("ops", forget))
	h.expect(0, "^ok: ", succeedAndCheck)
}

// TestCheckOnWeekdays runs the crontab's command, whose output is cron's mail.
func TestCheckOnWeekdays(t *testing.T) {
	command, isOnWeekdays := strings.CutPrefix(jobRecipe(t, "A job that runs only on weekdays", "crontab"), "0 6 * * 1-5 app ")
	if !isOnWeekdays || strings.Contains(command, "%") { // cron turns % into a newline
		t.Fatalf("the crontab's line is %q", command)
	}
	check := matches(`(?m)^(CREDENTIALS=.*\n)`, jobRecipe(t, "cron", "crontab"))[0] + command

	h := newJobHost(t)
	h.expect(0, "no job", check)

	h.runJob("billing/weekdays/invoices", 3)
	h.expect(0, `"billing/weekdays/invoices"`, check)

	h.runJob("billing/weekdays/invoices", 0)
	h.runJob("billing/daily/backup", 3)
	h.expect(0, "^$", check)

	h.expect(0, `^overdue: .*"billing/weekdays/invoices"`, strings.Replace(check, "4h", "1s", 1))
}

// TestNagiosPlugin checks each state, and that Nagios always gets a line on standard output.
func TestNagiosPlugin(t *testing.T) {
	const ok, critical, unknown = 0, 2, 3
	plugin := jobRecipe(t, "With Nagios", "sh")

	h := newJobHost(t)
	h.expect(critical, "^overdue: .*no job", plugin, "billing/", "26h")

	h.runJob("billing/report", 3)
	h.expect(unknown, `^unknown: .*"billing/report"`, plugin, "billing/", "26h") // the node is younger than that

	h.runJob("billing/report", 0)
	h.expect(ok, "^ok: ", plugin, "billing/", "26h")
	h.expect(critical, `^overdue: .*"billing/report"`, plugin, "billing/", "1s")
	h.expect(unknown, "max-age", plugin, "billing/")

	// The credentials name the test's node, which serves only its own cluster.
	h.expect(unknown, "^unknown: ", strings.Replace(plugin, "holdfast jobs", "holdfast jobs --cluster-name other", 1), "billing/", "26h")

	h.credentials = t.TempDir()
	h.expect(unknown, "holdfast.env", plugin, "billing/", "26h")
}

// TestWarningCountsAsSuccess checks that the warning's code completes the job, and that another code stays a failure.
func TestWarningCountsAsSuccess(t *testing.T) {
	job := asClient("billing", jobRecipe(t, "Accept a warning's exit code", "sh"))
	for _, success := range []int{24, 0} {
		h := newJobHost(t)
		for _, run := range []struct {
			programCode, code int
			output, result    string
		}{
			{23, 23, "ran\n", "failed with exit code 23"},
			{success, 0, "ran\n", "succeeded"},
			{23, 0, "", "succeeded"},
		} {
			program := fmt.Appendf(nil, "#!/bin/sh\necho ran\nexit %d\n", run.programCode)
			if err := os.WriteFile(filepath.Join(h.dir, "mirror.sh"), program, 0o700); err != nil {
				t.Fatal(err)
			}

			code, output, errors := h.run(job)
			if code != run.code || output != run.output {
				t.Fatalf("%+v: got exit code %d, output %q and errors %q", run, code, output, errors)
			}
			h.expect(0, run.result, asClient("billing", "holdfast jobs billing/mirror"))
		}
	}
}
