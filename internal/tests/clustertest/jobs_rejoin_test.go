//go:build integration && nightly

package clustertest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// jobTable returns a node's own rows of jobs, one line each, without the ages of running jobs. After a snapshot, a node
// knows only a lower bound of those.
func (n *Node) jobTable() string {
	n.t.Helper()
	var list jobindex.List
	n.read("/v1/jobs", &list)
	if list.Node != n.ID {
		n.t.Fatalf("%s has answered for %s", list.Node, n.ID)
	}

	var table strings.Builder
	for _, job := range list.Jobs {
		job.RunningMS = 0
		job.RunningExact = false
		if err := json.NewEncoder(&table).Encode(job); err != nil {
			n.t.Fatal(err)
		}
	}
	return table.String()
}

// compact loads a young cluster until the nodes have dropped the start of their logs. By default, a log keeps the bytes of
// three snapshot intervals, so that takes four snapshots. The longest keys and values get there soonest.
func (c *Cluster) compact(nodes []*Node) {
	c.t.Helper()
	cl, err := client.Open(c.t.Context(), strings.Split(c.Endpoints(), ","))
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()

	value := client.WithValue(strings.Repeat("v", fsm.MaxValueLen))
	lockManyKeys := func() {
		var callers sync.WaitGroup
		for i := range 1000 {
			callers.Go(func() {
				lock, err := cl.Acquire(c.t.Context(), fmt.Sprintf("%0*d", fsm.MaxKeyLen, i), value)
				if err == nil {
					err = lock.Release(c.t.Context())
				}
				if err != nil {
					c.t.Error(err)
				}
			})
		}
		callers.Wait()
	}

	snapshots := map[*Node][]uint64{}
	needsMore := func(n *Node) bool { return len(snapshots[n]) < 4 }
	for slices.ContainsFunc(nodes, needsMore) {
		lockManyKeys()
		if c.t.Failed() {
			c.t.FailNow()
		}

		for _, n := range nodes {
			if newest := newestSnapshot(n); newest > 0 && !slices.Contains(snapshots[n], newest) {
				snapshots[n] = append(snapshots[n], newest)
			}
		}
	}
}

// TestJobsAfterCompaction stops a node, runs jobs, and lets the others compact those runs out of their logs at the default
// thresholds. The node then returns with outdated records, and catches up from a snapshot, which has no jobs.
func TestJobsAfterCompaction(t *testing.T) {
	t.Parallel()
	c := Start(t, 3)
	absent := c.Others(c.WaitReady())[0]
	run := func(key, script string, flags ...string) {
		t.Helper()
		lockCommand(t, c, key, script, flags...).Wait(Patience)
	}

	run("untouched", "true", "--once", "1h")
	run("repaired", "exit 3", "--once", "1h")
	run("plain", "true")
	const waitsForEnd = `echo $$ >$DIR/pid; until [ -e $DIR/end ]; do sleep 0.2; done`
	ending := lockCommand(t, c, "ending", waitsForEnd, "--once", "1h", "--lease", "2m")
	ending.pid("pid")
	c.WaitApplied(absent)
	absent.Stop()

	run("repaired", "true", "--once", "1h")
	run("plain", "exit 4")
	run("new", "true", "--at-least", "1h")
	run("new-failing", "exit 5", "--once", "1h")
	if err := os.WriteFile(filepath.Join(ending.dir, "end"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ending.Wait(Patience)
	lockCommand(t, c, "running", waitsForEnd, "--once", "1h", "--lease", "2m").pid("pid")

	c.compact(c.Others(absent))
	absent.Start()
	c.WaitReady()
	c.WaitApplied(absent)
	if !strings.Contains(absent.Log(), "installed the leader's snapshot") {
		t.Fatal("the node has caught up from the log")
	}

	Eventually(t, func() error {
		got := absent.jobTable()
		for _, other := range c.Others(absent) {
			if want := other.jobTable(); got != want {
				return fmt.Errorf("%s has the jobs\n%sbut %s has\n%s", absent.ID, got, other.ID, want)
			}
		}
		return nil
	})

	// The equal tables are also true, and the node vouches for them as the leader.
	c.promote(absent)
	for _, key := range []string{"untouched", "repaired", "new", "ending"} {
		c.expectJob(key, "succeeded", true)
	}
	c.expectJob("plain", "failed with exit code 4", true)
	c.expectJob("new-failing", "failed with exit code 5", false)
	if row := c.operate("jobs", "running"); !strings.Contains(row, "running for") {
		t.Errorf("the running job is shown as\n%s", row)
	}
}
