//go:build integration

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"
)

const (
	// stepScript is a task that runs until the test creates the file "done". After a failure, it ends with the test's directory.
	stepScript = `echo started; until rm done 2>/dev/null; do [ -e step.sh ] || exit; sleep 0.01; done; echo finished`
	// loopScript lets its running step finish at SIGTERM.
	loopScript = `trap 'stop=1' TERM; while [ -z "$stop" ]; do sh step.sh; done`
	// masterScript stands in for a server. It begins only when its parent has set the trap and sleeps in "wait".
	masterScript = `until grep -q '^State:.S' /proc/$PPID/status; do sleep 0.01; done; ` + loopScript
	// signalTime is given to a signal that must have no effect. A slower signal can only make a wrong mode pass.
	signalTime = 200 * time.Millisecond
)

// shells run each script. Many entrypoints begin with "set -e".
var shells = []string{"sh", "bash", "sh -e", "bash -e"}

// A trappingJob is a script that runs under the key "billing/mail", and is in the middle of a step.
type trappingJob struct {
	script
	r   recipe
	dir string
}

func startTrappingJob(r recipe, shell, code, flags string) trappingJob {
	dir := r.TempDir()
	for name, text := range map[string]string{
		"job.sh": code, "step.sh": stepScript, "master.sh": masterScript, "clean-up.sh": "echo cleaned up",
	} {
		r.check(os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700))
	}

	s := r.start(fmt.Sprintf(`cd '%s'; exec env --default-signal holdfast lock billing/mail %s -- %s job.sh`, dir, flags, shell))
	s.prints("started")
	return trappingJob{s, r, dir}
}

// finishStep requires that the step has survived and still has the key, and then lets it end.
func (j trappingJob) finishStep() {
	j.Helper()
	time.Sleep(signalTime)
	j.r.await("billing/mail", 1, 0)
	j.r.check(os.WriteFile(filepath.Join(j.dir, "done"), nil, 0o600))
	j.prints("finished")
}

// finishSteps does so for each step that a loop begins before the signal reaches it.
func (j trappingJob) finishSteps() {
	j.Helper()
	for range 50 {
		j.finishStep()
		if next, _ := j.stdout.Peek(len("started")); string(next) != "started" {
			return
		}
		j.prints("started")
	}
	j.Fatal("the loop was not told to stop")
}

func (j trappingJob) exits(want int) {
	j.Helper()
	_ = j.cmd.Wait()
	if got := j.cmd.ProcessState.ExitCode(); got != want {
		j.Errorf("exit code %d, want %d", got, want)
	}
	j.r.await("billing/mail", 0, 0)
}

// advisedFlag returns the flag in the row of the table of kill modes that begins with the given words.
func advisedFlag(t *testing.T, job string) string {
	flags := matches(`(?m)^\| `+regexp.QuoteMeta(job)+".* add `(.*)` \\|$", read(t, "docs/reference/lock.md"))
	if len(flags) != 1 {
		t.Fatalf("the reference has %d rows for a job that %s, want 1", len(flags), job)
	}
	return flags[0]
}

// testChildProcesses stops scripts in the middle of a step, with the flags that the manual gives them.
func testChildProcesses(r recipe) {
	example := r.start(r.blocks[0])
	example.prints("./worker.sh")
	r.await("billing/mail", 1, 0)
	example.finish()

	const forwards = `sh master.sh & trap 'kill $!; wait $!' TERM; wait $! || true; ./clean-up.sh`
	for _, c := range []struct {
		code, flags  string
		finishesStep bool
		exitCode     int
	}{
		{forwards, advisedFlag(r.T, "is a script whose trap passes SIGTERM on"), true, 0},
		{loopScript + "; ./clean-up.sh", advisedFlag(r.T, "is a script whose trap sets a flag"), true, 0},
		{"trap './clean-up.sh; exit 1' TERM; sh step.sh || true", "", false, 1},
	} {
		for _, shell := range shells {
			r.Logf("%s: %s", shell, c.code)
			job := startTrappingJob(r, shell, c.code, c.flags)
			r.check(job.cmd.Process.Signal(syscall.SIGTERM))
			if c.finishesStep {
				job.finishSteps()
			}
			job.prints("cleaned up")
			job.exits(c.exitCode)
		}
	}
}
