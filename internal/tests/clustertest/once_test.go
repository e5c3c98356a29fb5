//go:build integration

package clustertest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
)

// onceJob logs its events in the directory $0. If $1 is "first", it ignores SIGTERM and lasts until the file "exit"
// has its exit code. A failure leaves a step running. The kernel's file lock detects an overlap, however a run
// ends.
const onceJob = `cd "$0"; exec 9>running; flock -n 9 || echo overlap >> log
if test "$1" = first; then
	trap '' TERM; : > started
	until test -s exit; do sleep 0.05; done
	test "$(cat exit)" = 0 || { sleep 20 >/dev/null 2>&1 & exit 3; }
fi
echo completed >> log`

// TestOnceTakeover runs "holdfast lock --once" in three processes, and disturbs the first run.
func TestOnceTakeover(t *testing.T) {
	t.Parallel()
	outage := func(c *Cluster, during func()) {
		for _, n := range c.Nodes {
			n.Kill()
		}
		during()
		time.Sleep(20 * time.Second)
		for _, n := range c.Nodes {
			n.Start()
		}
	}
	for name, s := range map[string]struct {
		nodes int
		flags []string // of the first process
		code  int      // likewise
		fault func(c *Cluster, first *Process, exit func(code string))
	}{
		"failure": {1, []string{"--kill-after=200ms"}, 3, func(_ *Cluster, _ *Process, exit func(string)) {
			exit("3")
		}},
		"kill": {1, []string{"--lease=6s"}, 128 + int(syscall.SIGKILL), func(_ *Cluster, first *Process, _ func(string)) {
			first.Kill()
		}},
		"hang": {1, []string{"--at-most=2s", "--kill-after=2s"}, 74, func(*Cluster, *Process, func(string)) {}},
		"leader crash": {3, nil, 0, func(c *Cluster, _ *Process, exit func(string)) {
			c.WaitLeader().Kill()
			exit("0")
		}},
		"stopped by an outage": {3, nil, 74, func(c *Cluster, _ *Process, _ func(string)) { outage(c, func() {}) }},
		"success in an outage": {3, nil, 0, func(c *Cluster, _ *Process, exit func(string)) {
			outage(c, func() { exit("0") })
		}},
	} {
		if strings.Contains(name, "outage") && *scaleFlag == "test" {
			continue // package lockcmd tests outages in virtual time
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := Start(t, s.nodes)
			dir := t.TempDir()
			start := func(role string, flags ...string) *Process {
				job := []string{"--", "sh", "-c", onceJob, dir, role}
				return c.CLI(slices.Concat([]string{"lock", "job", "--once=10m"}, flags, job)...)
			}
			first := start("first", s.flags...)
			Eventually(t, func() error {
				if first.Ended() { // on a busy machine, --at-most can end the job before its first step
					return nil
				}
				_, err := os.Stat(filepath.Join(dir, "started"))
				return err
			})
			all := []*Process{first, start("waiter"), start("waiter")}
			Eventually(t, func() error {
				if waiters := c.Query("job").Waiters; waiters != 2 && !first.Ended() {
					return fmt.Errorf("%d waiters", waiters)
				}
				return nil
			})
			s.fault(c, first, func(code string) {
				if err := os.WriteFile(filepath.Join(dir, "exit"), []byte(code), 0o600); err != nil {
					t.Fatal(err)
				}
			})
			for i, want := range []int{s.code, 0, 0} {
				code := all[i].Wait(client.DefaultLease + Patience)
				t.Logf("process %d: %s", i, all[i].Err)
				if code != want {
					t.Errorf("process %d exited with %d, want %d", i, code, want)
				}
			}
			if log, _ := os.ReadFile(filepath.Join(dir, "log")); string(log) != "completed\n" {
				t.Errorf("the jobs logged %q, want one completion and no overlap", log)
			}
		})
	}
}

// A cluster of one keeps its leader through any pause. The waiter must not conclude that it alone was cut off.
func TestOnceRunsAfterTheClusterWasFrozen(t *testing.T) {
	t.Parallel()
	c := Start(t, 1)
	c.Nodes[0].Pause()
	waiter := c.CLI("lock", "job", "--once=11s", "--", "true")
	time.Sleep(13 * time.Second)
	c.Nodes[0].Continue()
	if code := waiter.Wait(Patience); code != 0 {
		t.Errorf("exit code %d: %s", code, waiter.Err)
	}
}
