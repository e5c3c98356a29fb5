//go:build integration

package clustertest

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// TestOnceAcrossAnUpgrade changes the leader's version during runs of "holdfast lock --once", to this release and back.
// Whichever version runs a job, callers of both must skip it after a success, and take over after a failure.
func TestOnceAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	old, current := lastRelease(t).binary(t), Binary(t)
	c := New(t, 1)
	node := c.Nodes[0]
	node.Program = old
	c.Start()
	c.WaitReady()

	for _, next := range []string{current, old} {
		var runs []*mixedRun
		for _, runner := range []string{old, current} {
			runs = append(runs, startMixedRun(c, runner, 0, old, current), startMixedRun(c, runner, 3, old, current))
		}

		node.Stop()
		node.Program = next
		node.Start()
		c.WaitReady()

		for _, r := range runs {
			r.finish()
			r.call(old)
			r.call(current)
			r.expectOneCompletion()
		}
	}
}

// mixedRun is one scheduled run of onceJob, whose callers have different versions.
type mixedRun struct {
	c        *Cluster
	key, dir string
	first    *Process
	code     int // with which the first attempt ends
	others   []*Process
}

// startMixedRun returns once the program runner has started the job, and each of the other programs waits for it.
func startMixedRun(c *Cluster, runner string, code int, waiting ...string) *mixedRun {
	r := &mixedRun{c: c, key: freshKey("job"), dir: c.t.TempDir(), code: code}
	r.first = r.start(runner, "first")
	Eventually(c.t, func() error {
		_, err := os.Stat(filepath.Join(r.dir, "started"))
		return err
	})

	for _, program := range waiting {
		r.call(program)
	}
	Eventually(c.t, func() error { return waiters(c.Query(r.key), len(waiting)) })
	return r
}

func (r *mixedRun) start(program, role string) *Process {
	return StartProcess(r.c.t, r.c.cliEnv(), program,
		"lock", r.key, "--once=10m", "--lease=2m", "--kill-after=200ms", "--", "sh", "-c", onceJob, r.dir, role)
}

// call starts one more caller.
func (r *mixedRun) call(program string) { r.others = append(r.others, r.start(program, "other")) }

// finish ends the first attempt.
func (r *mixedRun) finish() {
	t := r.c.t
	if err := os.WriteFile(filepath.Join(r.dir, "exit"), []byte(strconv.Itoa(r.code)), 0o600); err != nil {
		t.Fatal(err)
	}
	if code := r.first.Wait(Patience); code != r.code {
		t.Errorf("%s: the first caller exited with %d, want %d: %s", r.key, code, r.code, r.first.Err)
	}
}

func (r *mixedRun) expectOneCompletion() {
	t := r.c.t
	for i, p := range r.others {
		if code := p.Wait(Patience); code != 0 {
			t.Errorf("%s: caller %d exited with %d: %s", r.key, i+2, code, p.Err)
		}
	}
	if log, _ := os.ReadFile(filepath.Join(r.dir, "log")); string(log) != "completed\n" {
		t.Errorf("%s: the job logged %q, want one completion and no overlap", r.key, log)
	}
}
