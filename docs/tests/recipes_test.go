//go:build integration

package tests

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// A recipe is one section of the manual, under test. TestExamples checks that every shell example runs;
// these tests check that it does what its section says when other holders compete with it.
type recipe struct {
	*testing.T
	node   *clustertest.Node
	cl     *client.Client
	blocks []string
}

// A script is a running shell example. Each of the user's programs in it prints its command line and then
// runs until finish is called.
type script struct {
	*testing.T
	cmd    *exec.Cmd
	stdin  io.Closer
	stdout *bufio.Reader
}

// timedPipe limits the duration of each read, however long ago the script started.
type timedPipe struct{ file *os.File }

func (p timedPipe) Read(b []byte) (int, error) {
	if err := p.file.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		return 0, err
	}
	return p.file.Read(b)
}

func (r recipe) start(code string) script {
	r.Helper()
	cmd := exec.Command("sh", "-ec", code)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.WaitDelay = r.TempDir(), shellEnv(r.T, r.node), r.Output(), clustertest.Patience
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	for _, name := range userProgram.FindAllString(code, -1) {
		r.check(os.WriteFile(filepath.Join(cmd.Dir, name), []byte("#!/bin/sh\necho \"$0\" \"$@\"\nread -r _ || true\n"), 0o700))
	}
	stdin, err := cmd.StdinPipe()
	r.check(err)
	stdout, err := cmd.StdoutPipe()
	r.check(err)
	r.check(cmd.Start())
	r.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
			_ = cmd.Wait()
		}
	})
	return script{r.T, cmd, stdin, bufio.NewReader(timedPipe{stdout.(*os.File)})}
}

func (s script) prints(want string) {
	s.Helper()
	if line, err := s.stdout.ReadString('\n'); line != want+"\n" {
		s.Fatalf("got %q (error: %v), want %q", line, err, want)
	}
}

// finish lets the user's programs exit, expects the script to succeed, and returns its remaining output.
func (s script) finish() string {
	s.Helper()
	_ = s.stdin.Close()
	rest, err := io.ReadAll(s.stdout)
	if err == nil {
		err = s.cmd.Wait()
	}
	if err != nil {
		s.Fatalf("%v, after the output %q", err, rest)
	}
	return string(rest)
}

func (r recipe) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r recipe) hold(key string, opts ...client.AcquireOption) *client.Lock {
	r.Helper()
	l, err := r.cl.TryAcquire(r.Context(), key, opts...)
	r.check(err)
	return l
}

// await returns the key's holders once it has that many holders and waiters.
func (r recipe) await(key string, holders, waiters int) []client.Holder {
	r.Helper()
	var got client.Holders
	clustertest.Eventually(r.T, func() (err error) {
		if got, err = r.cl.Holders(r.Context(), key); err == nil && (len(got.List) != holders || got.Waiters != waiters) {
			err = fmt.Errorf("%s has %+v, want %d holders and %d waiters", key, got, holders, waiters)
		}
		return err
	})
	return got.List
}

var recipes = map[string]func(r recipe){
	"Run one deploy at a time": func(r recipe) {
		first := r.hold("billing/production")

		// A CI system signals only the step's shell. The added line keeps that shell from using exec by itself.
		canceled := r.start(r.blocks[0] + "exit\n")
		r.await("billing/production", 1, 1)
		r.check(canceled.cmd.Process.Signal(syscall.SIGTERM))
		r.await("billing/production", 1, 0)

		deploy := r.start(r.blocks[0])
		r.await("billing/production", 1, 1)
		r.check(first.Release(r.Context()))
		deploy.prints("./deploy.sh")
		if label := r.await("billing/production", 1, 0)[0].Label; label != "pipeline 812" {
			r.Errorf("label %q", label)
		}
		deploy.finish()
	},
	"Freeze deploys": func(r recipe) {
		running := r.hold("billing/production")
		queued := r.start("holdfast lock billing/production -- ./deploy.sh")
		r.await("billing/production", 1, 1)
		freeze := r.start(r.blocks[0] + r.blocks[1])
		r.await("billing/production", 1, 2)
		r.check(running.Release(r.Context()))
		queued.prints("./deploy.sh")
		queued.finish()
		freeze.prints("./announce-freeze.sh")
		if holder := r.await("billing/production", 1, 0)[0]; !strings.HasPrefix(holder.Label, "freeze: ") || holder.Remaining < 23*time.Hour {
			r.Errorf("the freeze is %+v", holder)
		}
		freeze.finish()
		r.await("billing/production", 0, 0)
	},
	"Run a job with child processes": testChildProcesses,
	"Hold a lock between CI stages":  testCIStages,
	"Scheduled jobs": func(r recipe) {
		const key = "billing/report"
		// The command takes over from the Go library, which then skips the job.
		var waiter script
		ran, err := r.cl.Once(r.Context(), key, time.Hour, func(context.Context) error {
			waiter = r.start(r.blocks[0])
			r.await(key, 1, 1)
			return io.ErrUnexpectedEOF
		})
		if !ran || !errors.Is(err, io.ErrUnexpectedEOF) {
			r.Fatalf("the failed job returned %t, %v", ran, err)
		}
		waiter.prints("./report.sh")
		waiter.finish()
		mustSkip := func() {
			r.Helper()
			repeated := func(context.Context) error { return errors.New("the job ran again") }
			if ran, err := r.cl.Once(r.Context(), key, time.Hour, repeated); ran || err != nil {
				r.Fatalf("the completed job returned %t, %v", ran, err)
			}
		}
		mustSkip()

		// After a forced rerun by the Go library, both skip it.
		r.start("holdfast break billing/report.holdfast-once").finish()
		ran, err = r.cl.Once(r.Context(), key, time.Hour, func(context.Context) error {
			waiter = r.start(r.blocks[0])
			r.await(key, 1, 1)
			return nil
		})
		if !ran || err != nil {
			r.Fatalf("the rerun returned %t, %v", ran, err)
		}
		if output := waiter.finish(); output != "" {
			r.Errorf("the waiter printed %q", output)
		}
		mustSkip()

		// A machine that skips the job leaves its output alone, and so does a dump that fails.
		dumps := matches("`([^`\n]* -c 'pg_dump [^`]*)`", read(r.T, scheduledJobsPage))
		if len(dumps) == 0 {
			r.Error("the page has no example of a dump")
		}
		for i, command := range dumps {
			command = strings.NewReplacer("pg_dump", "echo", "upload", "cat >dump.sql").Replace(command)
			run := fmt.Sprintf("holdfast lock dump%d --once 10m -- %s\n", i, command)
			failing := "! " + strings.Replace(command, "echo", "false", 1) + "\n"
			if dump := r.start(run + run + failing + "cat dump.sql").finish(); dump != "billing\n" {
				r.Errorf("%s has left %q", command, dump)
			}
		}
	},
	"Run a completed job again": func(r recipe) {
		const key = "billing/rerun"
		rerun := strings.Replace(r.blocks[0], "billing/report", key, 1)
		scheduled := strings.Replace(jobRecipe(r.T, scheduledJobsPage, "Scheduled jobs", "sh"), "billing/report", key, 1)

		// A scheduled run waits for the rerun, and is not skipped after it.
		byHand := r.start(rerun)
		byHand.prints("./report.sh")
		tick := r.start(scheduled)
		r.await(key, 1, 1)
		byHand.finish()
		tick.prints("./report.sh")

		// A rerun waits for a scheduled run too, and that success still covers a late machine afterwards.
		byHand = r.start(rerun)
		r.await(key, 1, 1)
		tick.finish()
		byHand.prints("./report.sh")
		byHand.finish()
		if out := r.start(scheduled).finish(); out != "" {
			r.Errorf("a late machine printed %q", out)
		}
	},
	"Never repeat a run": func(r recipe) {
		waiters := map[string]script{} // all wait at the same time
		for ending, job := range map[string]string{"success": "exit 0", "failure": "exit 3", "crash": "kill -KILL $(ps -o ppid= -p $PPID)"} {
			key := "billing/" + ending
			command := strings.Replace(strings.TrimSpace(r.blocks[0]), "billing/digest", key, 1)
			first := r.start(strings.Replace(command, "./digest.sh", "sh -c 'echo started; read -r _; "+job+"'", 1) + " || true")
			first.prints("started")
			waiters[key] = r.start(command)
			first.finish()
		}

		for key, waiter := range waiters {
			if out := waiter.finish(); out != "" {
				r.Errorf("%s: the second machine printed %q", key, out)
			}
			if left := r.await(key, 1, 0)[0].Remaining; left < 5*time.Minute {
				r.Errorf("%s stays taken for only %v", key, left)
			}
		}
	},
	"Keep different jobs apart": func(r recipe) {
		backup := r.start(r.blocks[0])
		backup.prints("./backup.sh")
		waiter, prune := r.start(r.blocks[0]), r.start(r.blocks[1])
		r.await("billing/backup", 1, 1)
		r.await("billing/archive", 1, 1)
		backup.finish()
		prune.prints("./prune.sh")
		if out := waiter.finish(); out != "" {
			r.Errorf("the waiter printed %q", out)
		}
		prune.finish()
	},
	"Limit a pool of workers": func(r recipe) {
		var workers []script
		for slot := range 4 {
			workers = append(workers, r.start(r.blocks[0]))
			workers[slot].prints(fmt.Sprint("./train --gpu ", slot))
		}
		fifth := r.start(r.blocks[0])
		r.await("billing/gpus", 4, 1)
		workers[2].finish()
		fifth.prints("./train --gpu 2")
		for _, w := range []script{workers[0], workers[1], workers[3], fifth} {
			w.finish()
		}
	},
	"Let readers share a lock": func(r recipe) {
		reader := r.hold("billing/dataset", client.WithShared())
		readThenWrite := r.start(r.blocks[0])
		readThenWrite.prints("./export.sh")
		r.await("billing/dataset", 2, 0)
		r.check(readThenWrite.stdin.Close())
		r.await("billing/dataset", 1, 1)
		r.check(reader.Release(r.Context()))
		readThenWrite.prints("./rebuild.sh")
		readThenWrite.finish()
	},
	"Find the primary": func(r recipe) {
		page := read(r.T, primaryPage)
		lines := strings.Fields(codeBlocks(sectionOf(page, "Find the primary"), "text")[0].code)
		watch := r.start(r.blocks[0])
		watch.prints(lines[0])
		primary := r.start(codeBlocks(sectionOf(page, "Elect a primary"), "sh")[0].code)
		watch.prints(lines[1])
		primary.finish()
		watch.prints(lines[2])
	},
	"Lock several keys": func(r recipe) {
		other := r.hold("billing/accounts/9")
		transfer := r.start(r.blocks[0])
		r.await("billing/accounts/9", 1, 1)
		seven := r.await("billing/accounts/7", 1, 0)[0].Token
		r.check(other.Release(r.Context()))
		transfer.prints(fmt.Sprint("./transfer.sh ", r.await("billing/accounts/9", 1, 0)[0].Token, seven))
		transfer.finish()
	},
}

func TestRecipes(t *testing.T) {
	c := clustertest.Start(t, 1)
	c.WaitReady()
	cl, err := client.Open(t.Context(), []string{c.Nodes[0].Client})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for heading, test := range recipes {
		t.Run(heading, func(t *testing.T) {
			section := sectionOf(read(t, scheduledJobsPage)+readCommandPages(t), heading)
			r := recipe{T: t, node: c.Nodes[0], cl: cl}
			for _, b := range codeBlocks(section, "sh") {
				r.blocks = append(r.blocks, b.code)
			}
			if len(r.blocks) == 0 {
				t.Fatal("the manual has no such section with a shell example")
			}
			test(r)
		})
	}
}
