//go:build integration

package tests

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// The tests of this file check how the script of the HTTP reference treats the processes of its job.

func touch(t *testing.T, path string) {
	t.Helper()
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestOnceOverHTTPSKeepsTheKeyForAChild ends export.sh in each way, while its child ignores SIGTERM and goes on.
func TestOnceOverHTTPSKeepsTheKeyForAChild(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	const waitForEnd = `until [ -e "$dir/end" ]; do sleep 0.1; done; `
	terminate := func(holder *clustertest.Process) { holder.Signal(syscall.SIGTERM) }
	nothing := func(*clustertest.Process) {}
	for _, shell := range []string{"sh", "bash"} {
		for name, run := range map[string]struct {
			rest          string // of export.sh, after it has started the child
			end, meantime func(holder *clustertest.Process)
			isKilled      bool // the child outlasts its time
			succeeds      bool
		}{
			"signal":           {rest: "wait", end: terminate, meantime: terminate},
			"limit":            {rest: waitForEnd + "trap 'exit 0' TERM; kill -ALRM $PPID; wait", end: nothing, meantime: nothing}, // timeout's timer
			"failure":          {rest: waitForEnd + "exit 3", end: nothing, meantime: nothing},
			"success":          {rest: waitForEnd, end: nothing, meantime: nothing, succeeds: true},
			"success-signal":   {rest: waitForEnd, end: nothing, meantime: terminate},
			"signal-too-slow":  {rest: "wait", end: terminate, meantime: nothing, isKilled: true},
			"success-too-slow": {rest: waitForEnd, end: nothing, meantime: nothing, isKilled: true},
		} {
			t.Run(shell+"-"+name, func(t *testing.T) {
				t.Parallel()
				h := jobHost{t: t, credentials: credentials, dir: t.TempDir()}
				dir := "dir=" + h.dir + "\n"
				job := curlJob{shell: shell, key: "billing/" + shell + "-" + name, addr: c.Nodes[0].HTTP, credentials: credentials}

				// The child holds a file lock for as long as it lives. It ends with the test's directory at the latest.
				job.job = dir + `(trap '' TERM; flock 9; echo started; while [ -d "$dir" ] && [ ! -e "$dir/done" ]; do sleep 0.1; done) 9>"$dir/child" &` + "\n" + run.rest

				// The script's pauses show that it waits for the child. Once the test has created "late", they last no time,
				// and the limit has passed.
				job.variables = dir + `sleep() { echo pause >&2; [ -e "$dir/late" ] || command sleep "$@"; }
					date() { [ -e "$dir/late" ] && echo 2000 || echo 1000; }`
				holder := job.start(t)
				awaitMatch(t, holder.Out, "started")

				job.job = dir + `flock -n "$dir/child" echo took over || echo overlap`
				job.variables = ""
				successor := job.start(t)
				h.expect(0, `"waiters": 1`, asClient("billing", "holdfast query "+job.key+" -o json"))
				touch(t, filepath.Join(h.dir, "end"))
				run.end(holder)
				awaitMatch(t, holder.Err, "pause")
				run.meantime(holder)

				if run.isKilled {
					touch(t, filepath.Join(h.dir, "late"))
				} else {
					touch(t, filepath.Join(h.dir, "done"))
				}
				if run.succeeds {
					ends(t, holder, 0, "started\n")
					ends(t, successor, 0, "")
				} else {
					ends(t, holder, 1, "started\n")
					ends(t, successor, 0, "took over\n")
				}
			})
		}
	}
}

// Background work that ends within the limit is part of a successful run, even if it outlasts the minute that a stop gives it.
func TestOnceOverHTTPSWaitsForBackgroundWork(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	done := filepath.Join(t.TempDir(), "done")
	job := curlJob{key: "billing/export", addr: c.Nodes[0].HTTP, credentials: credentials}
	job.job = "(until [ -e " + done + " ]; do sleep 0.1; done; echo uploaded) &"
	job.variables = `pauses=0; sleep() { pauses=$((pauses + 1)); [ $pauses -lt 100 ] || touch ` + done + `; }`
	ends(t, job.start(t), 0, "uploaded\n")

	// After a failure, that work is told to stop.
	job.key, job.variables = "billing/failing", ""
	job.job = "mkfifo ready; (trap 'echo stopped; exit' TERM; echo >ready; while :; do sleep 0.1; done) & read line <ready; exit 3"
	ends(t, job.start(t), 1, "stopped\n")
}

func TestOnceOverHTTPSPassesItsInputOn(t *testing.T) {
	t.Parallel()
	c, credentials := startSecuredCluster(t, 1)
	for _, shell := range []string{"sh", "bash"} {
		job := curlJob{shell: shell, addr: c.Nodes[0].HTTP, credentials: credentials, job: "cat && echo ran"}
		job.key, job.redirection = "billing/open-"+shell, "<<EOF\nrows\nEOF"
		ends(t, job.start(t), 0, "rows\nran\n")

		job.key, job.redirection = "billing/closed-"+shell, "<&-"
		ends(t, job.start(t), 0, "ran\n")

		// Nothing is ever typed on this new terminal, so a job that read from it would hang.
		job.key, job.redirection = "billing/terminal-"+shell, "</dev/ptmx"
		ends(t, job.start(t), 0, "ran\n")
	}
}

// The timeout of BusyBox signals only export.sh, and passes on its exit code 0 after the limit.
func TestOnceOverHTTPSRunsNothingUnderBusyBox(t *testing.T) {
	t.Parallel()
	busybox, err := exec.LookPath("busybox")
	if err != nil {
		t.Skip(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(busybox, filepath.Join(bin, "timeout")); err != nil {
		t.Fatal(err)
	}

	c, credentials := startSecuredCluster(t, 1)
	job := curlJob{key: "billing/export", addr: c.Nodes[0].HTTP, credentials: credentials, job: "echo ran", variables: "PATH=" + bin + ":$PATH"}
	refused := job.start(t)
	ends(t, refused, 1, "")
	if !strings.Contains(refused.Err.String(), "timeout") {
		t.Errorf("the errors do not name timeout: %q", refused.Err)
	}

	job.variables = ""
	ends(t, job.start(t), 0, "ran\n")
}
