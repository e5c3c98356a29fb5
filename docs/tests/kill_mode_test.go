//go:build integration

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// stepScript is a task that runs until the test creates the file "done". After a failure, it ends with the test's directory.
	stepScript = `echo started; until rm done 2>/dev/null; do [ -e step.sh ] || exit; sleep 0.01; done; echo finished`
	// loopScript lets its running step finish at SIGTERM.
	loopScript = `trap 'stop=1' TERM; while [ -z "$stop" ]; do sh step.sh; done`
	// masterScript stands in for gunicorn. It begins only when its parent has set the trap and sleeps in "wait".
	masterScript = `echo $$ >master.pid; until grep -q '^State:.S' /proc/$PPID/status; do sleep 0.01; done; ` + loopScript
	// signalTime is given to a signal that must have no effect. A slower signal can only make a wrong mode pass.
	signalTime = 200 * time.Millisecond
)

// shells run each script. Many entrypoints begin with "set -e".
var shells = []string{"sh", "bash", "sh -e", "bash -e"}

// A trappingJob is a script that runs under the key "mail", and is in the middle of a step.
type trappingJob struct {
	script
	r   recipe
	dir string
}

func startTrappingJob(r recipe, shell, code, flags string) trappingJob {
	dir := r.TempDir()
	for name, text := range map[string]string{
		"job.sh": code, "step.sh": stepScript, "gunicorn": masterScript, "clean-up.sh": "echo cleaned up",
	} {
		r.check(os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700))
	}

	s := r.start(fmt.Sprintf(`cd '%s'; PATH=$PWD:$PATH; exec env --default-signal holdfast lock mail %s -- %s job.sh`, dir, flags, shell))
	s.prints("started")
	return trappingJob{s, r, dir}
}

// finishStep requires that the step has survived and still has the key, and then lets it end.
func (j trappingJob) finishStep() {
	j.Helper()
	time.Sleep(signalTime)
	j.r.await("mail", 1, 0)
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
	j.r.await("mail", 0, 0)
}

// entrypoint returns the guide's script that passes SIGTERM on.
func entrypoint(t *testing.T) string {
	section := sectionOf(read(t, "docs/guide.md"), "Stop a program in mixed mode")
	blocks := codeBlocks(section, "sh")
	if len(blocks) == 0 {
		t.Fatal("the guide has no entrypoint")
	}
	return blocks[0].code
}

// advisedFlags returns the flags in the row of the guide's table for a script with the given trap.
func advisedFlags(t *testing.T, trap string) string {
	cells := matches(`(?m)^\|[* ]+a script whose trap `+regexp.QuoteMeta(trap)+`.* \| (.*) \|$`, read(t, "docs/guide.md"))
	if len(cells) != 1 {
		t.Fatalf("the guide has %d rows for a trap that %s, want 1", len(cells), trap)
	}
	if cells[0] == "the default" {
		return ""
	}
	return strings.Trim(cells[0], "`")
}

// testScriptsInTheirKillModes stops each script of the guide's table in the middle of a step, in the mode of its row.
func testScriptsInTheirKillModes(r recipe) {
	for _, c := range []struct {
		trap, code   string
		finishesStep bool
		exitCode     int
	}{
		{"passes SIGTERM on", entrypoint(r.T), true, 143},
		{"sets a flag", loopScript + "; ./clean-up.sh", true, 0},
		{"only cleans up", "trap './clean-up.sh; exit 1' TERM; sh step.sh || true", false, 1},
	} {
		for _, shell := range shells {
			r.Logf("%s, with a trap that %s", shell, c.trap)
			job := startTrappingJob(r, shell, c.code, advisedFlags(r.T, c.trap))
			r.check(job.cmd.Process.Signal(syscall.SIGTERM))
			if c.finishesStep {
				job.finishSteps()
			}
			job.prints("cleaned up")
			job.exits(c.exitCode)
		}
	}
}

// testEntrypoint checks that the running step keeps the key at each kind of stop, and if the server is killed.
func testEntrypoint(r recipe) {
	const flags = "--kill-mode mixed --kill-after 10m"
	for _, shell := range shells {
		for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
			r.Logf("%s, %v twice", shell, signal)
			job := startTrappingJob(r, shell, r.blocks[0], flags)
			r.check(job.cmd.Process.Signal(signal))
			time.Sleep(signalTime)
			r.check(job.cmd.Process.Signal(signal))
			job.finishSteps()
			job.prints("cleaned up")
			job.exits(128 + int(signal))
		}

		r.Logf("%s, with a killed server", shell)
		job := startTrappingJob(r, shell, r.blocks[0], flags)
		r.start(fmt.Sprintf(`kill -KILL "$(cat '%s/master.pid')"`, job.dir)).finish()
		job.prints("cleaned up")
		job.finishStep()
		job.exits(137)
	}
}
