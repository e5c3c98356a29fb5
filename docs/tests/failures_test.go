//go:build integration

package tests

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// step stands for each of the user's programs. It logs its name, and then runs $DURING_STEP.
const step = "#!/bin/sh\necho \"$0\" >> steps\neval \"$DURING_STEP\"\n"

// A trial runs one recipe as it was copied, without "set -e".
type trial struct {
	example
	shell string
	node  *clustertest.Node // the one that the recipe contacts
}

var withoutWaiting = []struct{ pattern, replacement string }{
	{` --wait \w+`, ""},
	{`holdfast (lock|acquire) `, "$0--wait 0s "},
	{`, "wait": "?\w+"?`, ""},
	{`/acquire -d '\{`, `$0"wait": 0, `},
}

// run returns the user's programs that ran and the script's result. Each program runs the command during.
func (tr trial) run(t *testing.T, during string) (steps []string, output string, err error) {
	code := strings.Replace(tr.code, "-c 'echo ", "-c './echo ", 1)
	code = regexp.MustCompile(`https?://[\w.]+:7423`).ReplaceAllString(code, "http://"+tr.node.HTTP)
	code = regexp.MustCompile(`mariadb .* < \S+\.sql`).ReplaceAllString(code, "./mariadb") // TestFencingADatabase runs the real one
	code = regexp.MustCompile(`--cacert \S+`).ReplaceAllString(code, "")
	for _, edit := range withoutWaiting {
		code = regexp.MustCompile(edit.pattern).ReplaceAllString(code, edit.replacement)
	}
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, tr.shell, "-c", code)
	cmd.Dir, cmd.Env = t.TempDir(), append(shellEnv(t, tr.node), "key=job", "SECRET=any", "DURING_STEP="+during)
	if strings.HasPrefix(code, "#!") { // a whole script, which may run itself again
		cmd.Args = []string{tr.shell, "-c", `printf %s "$0" >script && chmod +x script && exec ./script`, code}
	}
	for _, name := range userProgram.FindAllString(code, -1) {
		if err := os.Symlink(stepProgram, filepath.Join(cmd.Dir, name)); err != nil && !errors.Is(err, os.ErrExist) {
			t.Error(err)
		}
	}
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		t.Errorf("%s, %s: did not end:\n%s\n%s", tr.source, tr.shell, code, out)
	}
	log, _ := os.ReadFile(filepath.Join(cmd.Dir, "steps"))
	return strings.Fields(string(log)), string(out), err
}

// stepProgram is the path of step. It is written once, because a file cannot be executed while a concurrent
// fork has it open for writing.
var stepProgram string

// mustStop checks that no step runs. The script must also fail, unless it may skip the job or its last command
// only reads.
func (tr trial) mustStop(t *testing.T, keyTaken bool) {
	steps, output, err := tr.run(t, "")
	maySucceed := keyTaken && regexp.MustCompile(`(-E|--conflict-exit-code) 0|/holders.*\n$`).MatchString(tr.code)
	if len(steps) > 0 || err == nil && !maySucceed {
		t.Errorf("%s, %s at %s: ran %q without the lock, with the result %v:\n%s\n%s", tr.source, tr.shell, tr.node.ID, steps, err, tr.code, output)
	}
}

// mustWork checks that every step runs while a key is held, and returns those keys.
func (tr trial) mustWork(t *testing.T, leader *clustertest.Node) (keys []string) {
	steps, output, err := tr.run(t, "curl -fsS http://"+leader.Admin+"/v1/locks | jq -r '\"held:\", \"key:\" + .locks[].key'")
	lists := strings.Split(output, "held:\n")[1:]
	if err != nil || len(steps) == 0 || len(steps) < len(userProgram.FindAllString(tr.code, -1)) || len(lists) != len(steps) ||
		slices.ContainsFunc(lists, func(list string) bool { return !strings.HasPrefix(list, "key:") }) {
		t.Errorf("%s, %s at %s: want a step such as ./job, and each under a lock; ran %q, with the result %v:\n%s\n%s",
			tr.source, tr.shell, tr.node.ID, steps, err, tr.code, output)
	}
	return matches(`(?m)^key:(.*)$`, output)
}

// TestRecipesNeedTheirLocks runs every example that takes a lock, under sh and bash. Its steps must run when
// the key is free, and must not when the key is taken, the lock was lost, or the cluster is unavailable.
func TestRecipesNeedTheirLocks(t *testing.T) {
	stepProgram = filepath.Join(t.TempDir(), "step")
	if err := os.WriteFile(stepProgram, []byte(step), 0o700); err != nil {
		t.Fatal(err)
	}
	c := clustertest.StartHTTP(t, 3, "--heartbeat-timeout", "2s", "--election-timeout", "2s", "--leader-lease-timeout", "2s")
	leader := c.WaitLeader()
	var trials []trial
	for _, r := range lockRecipes(t) {
		for _, shell := range []string{"sh", "bash"} {
			trials = append(trials, trial{r, shell, leader})
			if strings.Contains(r.code, "curl ") {
				trials = append(trials, trial{r, shell, c.Others(leader)[0]})
			}
		}
	}
	allMustStop := func(t *testing.T, keyTaken bool) {
		var running sync.WaitGroup
		for _, tr := range trials {
			running.Go(func() { tr.mustStop(t, keyTaken) })
		}
		running.Wait()
	}
	cl, err := client.Open(t.Context(), []string{leader.Client})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	freeAll := func(t *testing.T) {
		for _, l := range leader.Locks("").Locks {
			if cli := c.CLI("break", "--now", l.Key); cli.Wait(clustertest.Patience) != 0 {
				t.Fatalf("could not break %s", l.Key)
			}
		}
	}

	var keys []string
	t.Run("key free", func(t *testing.T) {
		for _, tr := range trials {
			keys = append(keys, tr.mustWork(t, leader)...)
			left := leader.Locks("").Locks
			if strings.Contains(tr.code, "/acquire") && len(left) > 0 {
				t.Errorf("%s, %s: %s is never released, which delays the reader's next example", tr.source, tr.shell, left[0].Key)
			}
			freeAll(t)
		}
	})
	t.Run("lock lost in the first step", func(t *testing.T) {
		for _, tr := range trials {
			if len(userProgram.FindAllString(tr.code, -1)) < 2 || strings.Contains(tr.code, "holdfast lock") {
				continue // "holdfast lock" stops its command itself
			}
			steps, output, err := tr.run(t, `holdfast break --now "$(holdfast locks -o json | jq -r '.locks[0].key')"`)
			if len(steps) != 1 || err == nil {
				t.Errorf("%s, %s: ran %q, with the result %v:\n%s\n%s", tr.source, tr.shell, steps, err, tr.code, output)
			}
			freeAll(t)
		}
	})
	t.Run("key taken", func(t *testing.T) {
		held, err := cl.AcquireAll(t.Context(), keys, client.WithLease(client.MaxExtendedLease))
		if err != nil {
			t.Fatal(err)
		}
		allMustStop(t, true)
		if err := held.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("no quorum", func(t *testing.T) {
		leader.Kill()
		c.Others(leader)[1].Kill()
		for i := range trials {
			trials[i].node = c.Others(leader)[0]
		}
		allMustStop(t, false)
	})
	t.Run("cluster down", func(t *testing.T) {
		c.Others(leader)[0].Kill()
		allMustStop(t, false)
	})
}
