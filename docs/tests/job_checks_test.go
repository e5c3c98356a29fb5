//go:build integration

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

const (
	watchJobsPage   = "docs/watch-jobs.md"
	jobsReference   = "docs/reference/jobs.md"
	jobAlertHeading = "Get an alert if a job stops succeeding"
)

// A jobHost runs the scripts of the pages on jobs against a secured node of its own.
type jobHost struct {
	t           *testing.T
	credentials string // stands for /etc/holdfast
	dir         string // the working directory
}

func newJobHost(t *testing.T, nodeFlags ...string) jobHost {
	return jobHost{t: t, credentials: startSecured(t, nodeFlags...), dir: t.TempDir()}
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

// jobRecipe returns the first block in a language under a heading of a page.
func jobRecipe(t *testing.T, page, heading, language string) string {
	t.Helper()
	blocks := codeBlocks(sectionOf(read(t, page), heading), language)
	if len(blocks) == 0 {
		t.Fatalf("%q has no %s block", heading, language)
	}
	return blocks[0].code
}

// consoleSample returns the command of a console block, and a pattern for the output below it.
func consoleSample(block string) (command, pattern string) {
	command, output, _ := strings.Cut(strings.TrimSpace(block), "\n")
	return strings.TrimPrefix(command, "$ "), outputPattern(output)
}

// outputPattern matches a sample of output, with any padding. Words with a digit, and the cluster's name, may differ.
func outputPattern(sample string) string {
	words := strings.Fields(sample)
	for i, word := range words {
		if strings.ContainsAny(word, "0123456789") || word == "prod)" {
			words[i] = `\S+`
		} else {
			words[i] = regexp.QuoteMeta(word)
		}
	}
	return `^\s*` + strings.Join(words, `\s+`) + `\s*$`
}

// TestJobSamples follows a job through both pages, and compares each sample of output with the real one.
func TestJobSamples(t *testing.T) {
	t.Parallel()
	h := newJobHost(t)
	expectSample := func(client, block string) {
		t.Helper()
		command, pattern := consoleSample(block)
		h.expect(0, pattern, asClient(client, command))
	}
	expectSample("billing", jobRecipe(t, scheduledJobsPage, "cron", "console"))

	// The output of the crontab's command is cron's mail.
	crontab := jobRecipe(t, watchJobsPage, jobAlertHeading, "crontab")
	alert := matches(`(?m)^(CREDENTIALS=.*\n)`, crontab)[0] + matches(`(?m)^(?:[\d*]+ ){5}app ([^%]*)$`, crontab)[0]
	h.expect(0, `"billing/report"`, alert)

	job := "CI=true " + strings.Replace(jobRecipe(t, scheduledJobsPage, "Scheduled jobs", "sh"), "./report.sh", "echo ran 2>&1", 1)
	h.expect(0, "^ran\n$", asClient("billing", job))
	h.expect(0, outputPattern(jobRecipe(t, scheduledJobsPage, "Scheduled jobs", "text")), asClient("billing", job))
	h.expect(0, "^$", alert)
	expectSample("billing", jobRecipe(t, watchJobsPage, jobAlertHeading, "console"))

	h.runJob("billing/backup", 3)
	for _, block := range codeBlocks(sectionOf(read(t, watchJobsPage), "See what has run"), "console") {
		expectSample("billing", block.code)
	}

	rerun := strings.Replace(jobRecipe(t, scheduledJobsPage, "Run a completed job again", "sh"), "./report.sh", "echo ran", 1)
	h.expect(0, "^ran\n$", asClient("billing", rerun))
	expectSample("ops", jobRecipe(t, jobsReference, "The marker", "console"))
	h.expect(0, "^ran\n$", asClient("billing", job))

	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip(err)
	}
	library, err := filepath.Abs("../../client/python/src")
	if err != nil {
		t.Fatal(err)
	}
	program := jobRecipe(t, scheduledJobsPage, "Inside a program", "python")
	for _, output := range []string{"^sending invoices\nran\n$", "^skipped\n$"} {
		h.expect(0, output, asClient("billing", `PYTHONPATH=$1 "$2" -B -c "$3"`), library, python, program)
	}
}

// TestCheckOfAPrefix compares the check's line with the sample, and then retires the overdue job.
func TestCheckOfAPrefix(t *testing.T) {
	const heading = "Check many jobs at once"
	// The node's records must cover the age, so the test shortens it.
	shorten := strings.NewReplacer("1h", "5s")
	succeedAndCheck := asClient("billing", "holdfast lock billing/report --at-least 1s --wait 1m -- true &&\n"+shorten.Replace(jobRecipe(t, watchJobsPage, heading, "sh")))
	sample := shorten.Replace(jobRecipe(t, watchJobsPage, heading, "text"))

	h := newJobHost(t)
	h.runJob("billing/backup", 3)
	h.expect(1, "^"+regexp.QuoteMeta(sample)+"$", succeedAndCheck)

	forget, forgotten := consoleSample(jobRecipe(t, watchJobsPage, "Retire a job", "console"))
	h.expect(77, "", asClient("billing", forget))
	h.expect(0, forgotten, asClient("ops", forget))
	h.expect(0, "^ok: ", succeedAndCheck)
}

// TestCheckOnWeekdays runs the crontab's command, whose output is cron's mail.
func TestCheckOnWeekdays(t *testing.T) {
	command, isOnWeekdays := strings.CutPrefix(jobRecipe(t, watchJobsPage, "A job that runs only on weekdays", "crontab"), "30 6 * * 1-5 app ")
	if !isOnWeekdays || strings.Contains(command, "%") { // cron turns % into a newline
		t.Fatalf("the crontab's line is %q", command)
	}
	check := matches(`(?m)^(CREDENTIALS=.*\n)`, jobRecipe(t, watchJobsPage, jobAlertHeading, "crontab"))[0] + command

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
	plugin := jobRecipe(t, watchJobsPage, "With Nagios", "sh")

	h := newJobHost(t)
	h.expect(critical, "^overdue: .*no job", plugin, "billing/", "110m")

	h.runJob("billing/report", 3)
	h.expect(unknown, `^unknown: .*"billing/report"`, plugin, "billing/", "110m") // the node is younger than that

	h.runJob("billing/report", 0)
	h.expect(ok, "^ok: ", plugin, "billing/", "110m")
	h.expect(critical, `^overdue: .*"billing/report"`, plugin, "billing/", "1s")
	h.expect(unknown, "max-age", plugin, "billing/")

	// The credentials name the test's node, which serves only its own cluster.
	h.expect(unknown, "^unknown: ", strings.Replace(plugin, "holdfast jobs", "holdfast jobs --cluster-name other", 1), "billing/", "110m")

	h.credentials = t.TempDir()
	h.expect(unknown, "holdfast.env", plugin, "billing/", "110m")
}

// TestWarningCountsAsSuccess checks that the warning's code completes the job, and that another code stays a failure.
func TestWarningCountsAsSuccess(t *testing.T) {
	job := asClient("billing", jobRecipe(t, jobsReference, "Accept a warning's exit code", "sh"))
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
