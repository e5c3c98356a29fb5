//go:build integration && nightly

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/bench"
	"github.com/holdfast-lock/holdfast/internal/testutil/testport"
)

var holdfastPath = os.Getenv("HOLDFAST_TEST_BINARY")

// usualPatience is bench.Usual as the program has it. TestMain shortens that, so that waits end within a test.
var usualPatience = bench.Usual

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == workerCommand {
		main()
		return
	}
	if holdfastPath == "" { // Use bin/holdfast, which "make test-packaging" has built already.
		if out, err := exec.Command("make", "-s", "-C", "../..", "build").CombinedOutput(); err != nil {
			panic(string(out))
		}
		holdfastPath, _ = filepath.Abs("../../bin/holdfast")
	}
	bench.Usual = bench.Patience{Shortest: time.Second, Longest: 2 * time.Second, Lease: time.Second}
	// On a loaded machine any process can stall for two seconds, and an election would fail a measurement.
	for _, name := range []string{"HEARTBEAT", "ELECTION", "LEADER_LEASE"} {
		os.Setenv("HOLDFAST_"+name+"_TIMEOUT", "3s")
	}
	os.Setenv("ETCD_ELECTION_TIMEOUT", "3000")
	m.Run()
}

// basePort reserves as many ports as -base-port says that the servers use, and returns the first.
func basePort(t *testing.T) int { return testport.Reserve(t, 120) }

// run runs a subcommand and returns its output.
func run(t *testing.T, c command, args ...string) string {
	t.Helper()
	var out, progress bytes.Buffer
	args = append([]string{"-holdfast", holdfastPath, "-base-port", strconv.Itoa(basePort(t))}, args...)
	if err := c(t.Context(), args, &out, &progress); err != nil {
		t.Fatalf("%v\n%s", err, &progress)
	}
	t.Logf("%s%s", &progress, &out)
	return out.String()
}

func TestGrowth(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run(t, growth, "-duration", "100ms", "-held", "1000", "-results", dir)
	for name, steps := range map[string]int{"growth-clients": 10, "growth-held": 2} {
		raw, err := os.ReadFile(filepath.Join(dir, name+".json"))
		if err != nil {
			t.Fatal(err)
		}
		var c curve
		if err := json.Unmarshal(raw, &c); err != nil {
			t.Fatal(err)
		}
		if len(c.Steps) != steps || c.Steps[0].NodeMB < 1 {
			t.Errorf("%s: %s", name, raw)
		}
		if _, err := os.Stat(filepath.Join(dir, name+".svg")); err != nil {
			t.Error(err)
		}
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()
	for part, rows := range map[string]int{"renewed": 1, "idle": 2, "flooded": 1, "held": 3, "recovery": 4, "lagging": 3} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			out := run(t, limits, "-only", part, "-scale", "1000", "-duration", "2s")
			if n := strings.Count(out, "\n| "); n != rows {
				t.Errorf("got %d table rows, want %d", n, rows)
			}
		})
	}
}

// The measurement is long enough to contain timeouts and grants even if a process stalls.
func TestLimitsOfWaiting(t *testing.T) {
	t.Parallel()
	out := run(t, limits, "-only", "waiting", "-scale", "1000", "-duration", "8s")
	if !regexp.MustCompile(`(?s)\| 50 waiting.*\| [1-9]\d* timeouts.*\| [1-9]\d* grants`).MatchString(out) {
		t.Error("no waiting acquire timed out, or none was granted")
	}
}

// This test starts more acquires than the client's default connections allow in flight. They must queue
// at the leader, not in the client, or the benchmark measures fewer waiters than it reports.
func TestAllWaitersReachLeader(t *testing.T) {
	t.Parallel()
	const n = 20_000
	run(t, func(ctx context.Context, args []string, _, _ io.Writer) error {
		var s setup
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		s.flags(flags)
		if err := s.parse(flags, args); err != nil {
			return err
		}
		defer s.clean()
		c, err := startCluster(ctx, &s, 0)
		if err != nil {
			return err
		}
		defer c.stop()
		cl, err := c.open(ctx, client.WithSessions(bench.SessionsFor(n)))
		if err != nil {
			return err
		}
		defer cl.Close()
		defer bench.Wait(ctx, cl, n, usualPatience).Stop()
		return c.eventually(ctx, func(ctx context.Context) error { return c.queued(ctx, n*9/10) })
	})
}

// deployHoldfast starts a cluster with the default settings. The caller removes it.
func deployHoldfast(t *testing.T, n *network) *deployment {
	t.Helper()
	s := setup{dir: t.TempDir(), port: basePort(t)}
	d, err := deploy(t.Context(), entry{id: "holdfast", path: holdfastPath, system: &holdfast{}}, &s, n)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
