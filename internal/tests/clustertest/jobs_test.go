//go:build integration

package clustertest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// results returns how the grants of a key have ended on a node, oldest first.
func (c *Cluster) results(key string, flags ...string) string {
	var list history.List
	if err := json.Unmarshal([]byte(c.operate(append([]string{"history", key, "-o", "json"}, flags...)...)), &list); err != nil {
		c.t.Fatal(err)
	}
	var results []string
	for _, row := range slices.Backward(list.Rows) {
		results = append(results, strings.TrimSpace(row.Ended+" "+row.ResultText()))
	}
	return strings.Join(results, ", ")
}

// expectJob waits for a job's last run. The check must then pass if and only if the job has had a success.
func (c *Cluster) expectJob(key, lastRun string, hasSuccess bool) {
	c.t.Helper()
	Eventually(c.t, func() error {
		var list jobindex.List
		out := c.operate("jobs", key, "-o", "json")
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return err
		}
		if len(list.Jobs) != 1 || list.Jobs[0].LastRun == nil || list.Jobs[0].LastRun.ResultText() != lastRun {
			return fmt.Errorf("want the last run %q, got %s", lastRun, out)
		}
		return nil
	})

	check := c.CLI("jobs", key, "--max-age", "1h")
	want := map[bool]int{true: 0, false: 76}[hasSuccess] // the cluster is younger than an hour
	if code := check.Wait(Patience); code != want {
		c.t.Errorf("the check exited with %d, want %d: %s%s", code, want, check.Out, check.Err)
	}
}

// TestJobResults ends a job of "holdfast lock" in every way.
func TestJobResults(t *testing.T) {
	t.Parallel()
	cluster := Start(t, 3)
	const runs = `echo $$ >$DIR/pid; exec sleep 600`
	const traps = `trap 'exit 0' TERM; echo $$ >$DIR/pid; while :; do sleep 0.05; done`
	terminate := func(_ *Cluster, job *command, _ string) { job.Signal(syscall.SIGTERM) }
	for name, s := range map[string]struct {
		script     string
		flags      string
		disturb    func(c *Cluster, job *command, key string)
		want       string
		hasSuccess bool
	}{
		"success":          {script: "true", want: "succeeded", hasSuccess: true},
		"once":             {script: "true", flags: "--once 1m", want: "succeeded", hasSuccess: true},
		"minimum hold":     {script: "true", flags: "--at-least 1m", want: "succeeded", hasSuccess: true},
		"second key":       {script: "exit 3", flags: "another", want: "failed with exit code 3"},
		"failure":          {script: "exit 3", flags: "--once 1m", want: "failed with exit code 3"},
		"killed by itself": {script: "kill -9 $$", want: "failed with exit code 137"},
		"hang":             {script: traps, flags: "--at-most 1s", want: "overran"},
		"leftovers hang":   {script: "sleep 600 &", flags: "--at-most 2s", want: "overran"},
		"stop":             {script: runs, disturb: terminate, want: "stopped"},
		"stop with 0":      {script: traps, disturb: terminate, want: "stopped"},
		"stop under once":  {script: traps, flags: "--once 1m", disturb: terminate, want: "stopped"},
		"crash": {script: runs, flags: "--lease 5s", want: "expired", disturb: func(_ *Cluster, job *command, _ string) {
			job.Kill()
		}},
		"break": {script: traps, flags: "--lease 5s", want: "broken", disturb: func(c *Cluster, _ *command, key string) {
			c.operate("break", key)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := cluster.For(t)
			key := freshKey("job")
			lockCommand(t, c, key, "exit 1").Wait(Patience) // makes the key a job
			job := lockCommand(t, c, key, s.script, strings.Fields(s.flags)...)
			if s.disturb != nil {
				job.pid("pid")
				s.disturb(c, job, key)
			}
			job.Wait(Patience)
			c.expectJob(key, s.want, s.hasSuccess)
		})
	}

	t.Run("not started", func(t *testing.T) {
		c := cluster.For(t)
		script := filepath.Join(t.TempDir(), "job")
		if err := os.WriteFile(script, []byte("#!/no/such/shell\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		c.CLI("lock", "unstartable", "--", script).Wait(Patience)
		c.expectJob("unstartable", "not-started", false)
	})

	t.Run("missing program", func(t *testing.T) {
		c := cluster.For(t)
		for _, flag := range []string{"--once=1m", "--at-least=1m"} {
			key := freshKey("job")
			if code := c.CLI("lock", key, flag, "--", "/no/such/program").Wait(Patience); code != 127 {
				t.Errorf("%s: exit code %d", flag, code)
			}
			c.expectJob(key, "not-started", false)
			if got := c.results(key, "--all"); got != "" {
				t.Errorf("%s: the caller had a grant: %s", flag, got)
			}
		}
	})

	t.Run("takeover", func(t *testing.T) {
		c := cluster.For(t)
		first := lockCommand(t, c, "report", `echo $$ >$DIR/pid; until [ -e $DIR/end ]; do sleep 0.05; done; exit 3`, "--once", "1m")
		first.pid("pid")
		others := []*command{lockCommand(t, c, "report", "true", "--once", "1m"), lockCommand(t, c, "report", "true", "--once", "1m")}
		Eventually(t, func() error { return waiters(c.Query("report"), 2) })
		if err := os.WriteFile(filepath.Join(first.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, job := range others {
			job.Wait(Patience)
		}

		c.expectJob("report", "succeeded", true)
		if got := c.results("report"); got != "released failed with exit code 3, released succeeded" {
			t.Errorf("the history is %q", got)
		}
	})
}

// TestJobsBesideRelease runs jobs through an upgrade from the last release, a downgrade, and another upgrade.
func TestJobsBesideRelease(t *testing.T) {
	t.Parallel()
	old := lastRelease(t).binary(t)
	c := New(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.Start()
	c.WaitReady()
	restart := func(program string, nodes ...*Node) {
		for _, n := range nodes {
			n.Stop()
			n.Program = program
			n.Start()
			c.WaitReady()
		}
	}
	run := func(program string, args ...string) {
		t.Helper()
		job := StartProcess(t, []string{"HOLDFAST_ENDPOINTS=" + c.Endpoints()}, program, slices.Concat([]string{"lock"}, args, []string{"--", "true"})...)
		if code := job.Wait(Patience); code != 0 || job.Err.String() != "" {
			t.Fatalf("%s exited with %d: %s", args, code, job.Err)
		}
	}

	run(Binary(t), "plain")
	c.expectJob("plain", "succeeded", true)

	// Under a leader of either version, each program skips the job that the other has completed.
	restart("", c.Nodes[0])
	for _, leader := range c.Nodes[:2] {
		c.promote(leader)
		for i, programs := range [][2]string{{old, Binary(t)}, {Binary(t), old}} {
			key := fmt.Sprintf("once-%s-%d", leader.ID, i)
			run(programs[0], key, "--once", "1m")
			c.expectJob(key, "succeeded", true)
			again := StartProcess(t, []string{"HOLDFAST_ENDPOINTS=" + c.Endpoints()}, programs[1], "lock", key, "--once", "1m", "--", "false")
			if again.Wait(Patience) != 0 {
				t.Errorf("%s has not skipped the completed job %s: %s", programs[1], key, again.Err)
			}
		}
	}

	// The leader changes under a running job, in both directions.
	for _, leader := range c.Nodes[:2] {
		job := lockCommand(t, c, "plain", `echo $$ >$DIR/pid; until [ -e $DIR/end ]; do sleep 0.05; done`)
		job.pid("pid")
		c.promote(leader)
		if err := os.WriteFile(filepath.Join(job.dir, "end"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if code := job.Wait(Patience); code != 0 || job.Err.String() != "" {
			t.Fatalf("the job exited with %d: %s", code, job.Err)
		}
		c.expectJob("plain", "succeeded", true)
	}
	sameState(t, c)

	const allRuns = "released succeeded, released succeeded, released succeeded"
	restart(old, c.Nodes[0])
	if got := c.results("plain", "--node", "n1"); got != allRuns {
		t.Errorf("after the downgrade, the history is %q", got)
	}

	restart("", c.Nodes...)
	c.expectJob("plain", "succeeded", true)
	if got := c.results("plain", "--node", "n1"); got != allRuns {
		t.Errorf("after the second upgrade, the history is %q", got)
	}
}
