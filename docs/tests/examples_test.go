//go:build integration

package tests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/fence"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

// TestExamples runs the examples of the README, the pages on commands and the Go client's page against a real node.
func TestExamples(t *testing.T) {
	c := clustertest.StartHTTP(t, 1)
	c.WaitReady()
	t.Run("shell", func(t *testing.T) { runShellExamples(t, c.Nodes[0]) })
	t.Run("README program", func(t *testing.T) {
		runReadmeProgram(t, c.Nodes[0])
		if c.Query("nightly-report").Token != 0 {
			t.Error("the key is still taken after SIGTERM")
		}
	})
	t.Run("Go functions", func(t *testing.T) { runGoFunctions(t, c.Nodes[0]) })
	t.Run("Go functions at SIGTERM", func(t *testing.T) { cancelGoFunctions(t, c) })
	t.Run("Go inner timeout", func(t *testing.T) { timeOutInsideGoFunctions(t, c.Nodes[0]) })
}

// runShellExamples runs each shell block that takes a lock. The user's own programs, such as
// ./migrate, are replaced with a shell command that prints their name.
func runShellExamples(t *testing.T, node *clustertest.Node) {
	usesLock := regexp.MustCompile(`holdfast (lock|acquire) |curl .*/(acquire|holders)`)
	ran := 0
	for _, page := range append([]string{"README.md", scheduledJobsPage, "docs/reference/http-api.md"}, commandPages...) {
		languages := []string{"sh"}
		if page == "README.md" { // The other pages have tests that compare their samples.
			languages = append(languages, "console")
		}
		for _, b := range codeBlocks(read(t, page), languages...) {
			if !usesLock.MatchString(b.code) {
				continue
			}
			ran++
			script, want := strings.ReplaceAll(b.code, "127.0.0.1:7423", node.HTTP), userProgram.FindAllString(b.code, -1)
			if b.language == "console" { // one command, then its output with another token
				command, output, _ := strings.Cut(strings.TrimPrefix(b.code, "$ bin/"), "\n")
				script, want = command, []string{strings.TrimRight(output, "0123456789\n")}
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", userProgram.ReplaceAllString(script, "echo $0"))
			cmd.Env = shellEnv(t, node)
			out, err := cmd.CombinedOutput()
			if err != nil || slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(string(out), s) }) {
				t.Errorf("%s:\n%s\nerror %v, want output with %q, got:\n%s", page, b.code, err, want, out)
			}
		}
	}
	if ran < 10 {
		t.Errorf("found %d shell examples, want at least 10", ran)
	}
}

func shellEnv(t *testing.T, node *clustertest.Node) []string {
	return []string{
		"PATH=" + filepath.Dir(clustertest.Binary(t)) + ":" + os.Getenv("PATH"), "CI_PIPELINE_ID=812",
		"HOLDFAST_ENDPOINTS=" + node.Client, "HOLDFAST_ADMIN_ENDPOINTS=" + node.Admin,
	}
}

func runReadmeProgram(t *testing.T, node *clustertest.Node) {
	program := buildReadmeProgram(t, "syscall.Kill(syscall.Getpid(), syscall.SIGTERM); <-ctx.Done(); return nil")
	cmd := exec.CommandContext(t.Context(), program)
	cmd.Env = shellEnv(t, node)
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`writing with token [1-9]`).Match(out) {
		t.Errorf("error %v, output:\n%s", err, out)
	}
}

// buildReadmeProgram builds the first program of the Go client's README in an empty directory, with that page's commands.
// The program gets the key of the function nightlyReport. Its work ends with the given statements, which may need further imports.
func buildReadmeProgram(t *testing.T, work string, imports ...string) (path string) {
	t.Helper()
	source := codeBlocks(read(t, "client/README.md"), "go")[0].code
	source = replaceOnce(t, source, "billing/nightly-report", nightlyReportKey)
	source = replaceOnce(t, source, "return nil", work)
	for _, name := range imports {
		source = replaceOnce(t, source, "import (", fmt.Sprintf("import (\n%q", name))
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}

	clone, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	first := codeBlocks(read(t, "client/README.md"), "sh", "go")[0]
	install := replaceOnce(t, first.code, "$HOME/holdfast", clone)
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", install+"go build -o program")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOPROXY=off", "GOSUMDB=off") // this test's own build has filled the module cache
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", install, err, out)
	}
	return filepath.Join(dir, "program")
}

func replaceOnce(t *testing.T, text, old, replacement string) string {
	t.Helper()
	if strings.Count(text, old) != 1 {
		t.Fatalf("want %s once in:\n%s", old, text)
	}
	return strings.Replace(text, old, replacement, 1)
}

// This test is not parallel, because it sets the environment.
func TestFirstGoExampleReadsTheEnvironment(t *testing.T) {
	t.Setenv("HOLDFAST_ENDPOINTS", clustertest.Start(t, 1).Endpoints())
	if err := runJobs(t.Context()); err != nil {
		t.Error(err)
	}
}

func runGoFunctions(t *testing.T, node *clustertest.Node) {
	var done []string
	ctx := context.WithValue(t.Context(), workLog{}, &done)
	cl := openClient(t, node)
	if _, err := cl.Acquire(ctx, "jobs/held"); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Acquire(ctx, "test-databases", client.WithLimit(8)); err != nil {
		t.Fatal(err)
	}
	err := errors.Join(runReport(ctx, cl), work(ctx, cl, []string{"a", "held", "b"}), runTests(ctx, cl), transfer(ctx, cl, "y", "x"))
	if err != nil {
		t.Fatal(err)
	}
	if err := nightlyReport(ctx, cl); err != nil {
		t.Fatal(err)
	}
	if err := runLimitedReport(ctx, cl); err != nil {
		t.Fatal(err)
	}
	if want := []string{"a", "b", "test_1", "y", "x"}; !slices.Equal(done, want) {
		t.Errorf("work done: %q, want %q", done, want)
	}

	// The scheduler leads until its follower has found it.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	led, found := make(chan error, 1), ""
	go func() { led <- runScheduler(ctx, cl, "10.0.0.5:80") }()
	err = followScheduler(ctx, cl, func(addr string) { found = addr; cancel() })
	if leadErr := <-led; found != "10.0.0.5:80" || !errors.Is(err, context.Canceled) || !errors.Is(leadErr, context.Canceled) {
		t.Errorf("found the leader at %q; errors: %v, %v", found, err, leadErr)
	}
}

// exampleJobs are the functions of the manual that run the user's code under a key, and that key.
var exampleJobs = []struct {
	key string
	run func(context.Context, *client.Client) error
}{
	{"report", runReport},
	{"report", runLimitedReport},
	{"jobs/a", func(ctx context.Context, cl *client.Client) error { return work(ctx, cl, []string{"a"}) }},
}

// replaceUserCode makes the stand-ins call f until the test ends.
func replaceUserCode(t *testing.T, f func(context.Context) error) {
	userCode = f
	t.Cleanup(func() { userCode = nil })
}

// cancelGoFunctions cancels each function's context during its work, as signal.NotifyContext does. The work must be told to
// stop, and the key must be free when the function returns, because the process may exit then.
func cancelGoFunctions(t *testing.T, c *clustertest.Cluster) {
	cl := openClient(t, c.Nodes[0])
	for _, job := range exampleJobs {
		ctx, terminate := context.WithCancel(context.WithValue(t.Context(), workLog{}, new([]string)))
		replaceUserCode(t, func(ctx context.Context) error {
			terminate()
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-time.After(10 * time.Second):
				return errors.New("the work was not told to stop")
			}
		})
		if err := job.run(ctx, cl); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", job.key, err)
		}
		if c.Query(job.key).Token != 0 {
			t.Errorf("%s is still taken", job.key)
		}
	}
}

// timeOutInsideGoFunctions checks that no function takes the timeout of an inner lock for its own key being taken.
func timeOutInsideGoFunctions(t *testing.T, node *clustertest.Node) {
	cl := openClient(t, node)
	if _, err := cl.Acquire(t.Context(), "inner"); err != nil {
		t.Fatal(err)
	}
	replaceUserCode(t, func(ctx context.Context) error {
		_, err := cl.TryAcquire(ctx, "inner")
		return err
	})
	for _, job := range exampleJobs {
		ctx := context.WithValue(t.Context(), workLog{}, new([]string))
		if err := job.run(ctx, cl); !errors.Is(err, client.ErrTimeout) {
			t.Errorf("%s: got %v, want the inner timeout", job.key, err)
		}
	}
}

func openClient(t *testing.T, node *clustertest.Node) *client.Client {
	t.Helper()
	cl, err := client.Open(t.Context(), []string{node.Client})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestFencingExample(t *testing.T) {
	r := &Resource{store: func([]byte) error { return nil }}
	for _, w := range []struct {
		token uint64
		ok    bool
	}{{5, true}, {5, true}, {9, true}, {5, false}, {8, false}, {9, true}} {
		if err := r.Write(w.token, nil); (err == nil) != w.ok {
			t.Errorf("write with token %d: error %v, want success: %t", w.token, err, w.ok)
		}
	}
}

// Stand-ins for the user's code. workLog is the context key of the list that they append to.

type workLog struct{}

// userCode, unless nil, is the work that every stand-in does.
var userCode func(context.Context) error

func report(ctx context.Context, token uint64) error {
	if token == 0 {
		return errors.New("no token")
	}
	if userCode != nil {
		return userCode(ctx)
	}
	return nil
}

func schedule(ctx context.Context, token uint64) error {
	if userCode != nil {
		return report(ctx, token)
	}
	<-ctx.Done()
	return errors.Join(ctx.Err(), report(ctx, token))
}

func testAgainst(ctx context.Context, database string, token uint64) error {
	return processIfPending(ctx, database, token)
}

func move(ctx context.Context, from string, fromToken uint64, to string, toToken uint64) error {
	done := ctx.Value(workLog{}).(*[]string)
	*done = append(*done, from, to)
	return report(ctx, min(fromToken, toToken))
}

func processIfPending(ctx context.Context, job string, token uint64) error {
	done := ctx.Value(workLog{}).(*[]string)
	*done = append(*done, job)
	return report(ctx, token)
}

// The rest of this file is copied in the manual.

func runJobs(ctx context.Context) error {
	cl, err := client.OpenFromEnv(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	return nightlyReport(ctx, cl)
}

func nightlyReport(ctx context.Context, cl *client.Client) error {
	return cl.Do(ctx, "nightly-report", func(ctx context.Context) error {
		return report(ctx, client.Token(ctx)) // ctx is canceled if the lock may be lost
	})
}

func runReport(ctx context.Context, cl *client.Client) error {
	lock, err := cl.Acquire(ctx, "report", client.WithWait(5*time.Second), client.WithLease(15*time.Second),
		client.WithRetry()) // keep waiting through a failover
	if errors.Is(err, client.ErrTimeout) {
		return nil // normally, another process is running the report
	}
	if err != nil {
		return err
	}
	defer lock.Release(context.WithoutCancel(ctx))

	// Stop the work if the lock may be lost, and also if ctx is canceled, as by SIGTERM.
	work, cancel := context.WithCancel(lock.Context())
	defer cancel()
	stop := context.AfterFunc(ctx, cancel)
	defer stop()
	return report(work, lock.Token())
}

func runScheduler(ctx context.Context, cl *client.Client, addr string) error {
	return cl.Campaign(ctx, "scheduler/leader", func(ctx context.Context, token uint64) error {
		return schedule(ctx, token) // must return promptly when ctx is canceled
	}, client.WithValue(addr))
}

func followScheduler(ctx context.Context, cl *client.Client, connect func(addr string)) error {
	for holders, err := range cl.Watch(ctx, "scheduler/leader") {
		if err != nil {
			return err
		}
		if len(holders.List) > 0 { // empty while there is no leader
			connect(holders.List[0].Value)
		}
	}
	return ctx.Err()
}

func runTests(ctx context.Context, cl *client.Client) error {
	return cl.Do(ctx, "test-databases", func(ctx context.Context) error {
		return testAgainst(ctx, fmt.Sprintf("test_%d", client.Slot(ctx)), client.Token(ctx))
	}, client.WithLimit(8), client.WithWait(time.Hour))
}

func transfer(ctx context.Context, cl *client.Client, from, to string) error {
	return cl.DoAll(ctx, []string{from, to}, func(ctx context.Context, locks *client.Locks) error {
		return move(ctx, from, locks.Token(from), to, locks.Token(to))
	})
}

func runLimitedReport(ctx context.Context, cl *client.Client) error {
	return cl.Do(ctx, "report", func(ctx context.Context) error {
		return report(ctx, client.Token(ctx))
	}, client.WithAtMost(time.Hour))
}

func work(ctx context.Context, cl *client.Client, jobs []string) error {
	for _, job := range jobs {
		started := false
		err := cl.Do(ctx, "jobs/"+job, func(ctx context.Context) error {
			started = true
			return processIfPending(ctx, job, client.Token(ctx))
		}, client.WithWait(0))

		// Once the job has started, a timeout is its own, such as that of an inner lock.
		taken := !started && errors.Is(err, client.ErrTimeout)
		if err != nil && !taken {
			return err
		}
	}
	return nil
}

type Resource struct {
	fence fence.Checker
	store func([]byte) error
}

func (r *Resource) Write(token uint64, data []byte) error {
	return r.fence.Do(token, func() error { return r.store(data) })
}
