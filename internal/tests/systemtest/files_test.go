package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// frequentSnapshots takes one every few entries.
func frequentSnapshots(logStore string) Config {
	return Config{Nodes: 1, Tune: func(cfg *node.Config) {
		cfg.Cluster.LogStore = logStore
		cfg.Cluster.SnapshotThreshold = 10
		cfg.Cluster.SnapshotInterval = time.Second
		cfg.Cluster.TrailingLogs = 64
	}}
}

// grantMany grants keys in separate entries, and leaves time for snapshots.
func grantMany(n *Node, prefix string, count int) {
	conn := n.Dial()
	for i := range count {
		conn.Lock(fmt.Sprint(prefix, i), 250)
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitSnapshotState returns at an instant when the node is writing a snapshot, or when it is not. Raft starts them at
// random times.
func awaitSnapshotState(t *testing.T, n *Node, writing bool) {
	t.Helper()
	for start := time.Now(); time.Since(start) < 3*time.Minute; time.Sleep(n.DiskLatency() / 2) {
		synctest.Wait()
		unfinished, _ := filepath.Glob(filepath.Join(n.Config.Cluster.DataDir, "snapshots", "*.tmp"))
		if (len(unfinished) > 0) == writing {
			return
		}
	}
	t.Fatalf("writing a snapshot: never %t", writing)
}

// checkLastCopyIsSafe checks that the node is alive, tells its operator, and serves a backup with at least this many locks.
func checkLastCopyIsSafe(t *testing.T, n *Node, locks int) {
	t.Helper()
	if code, body := n.Get("/livez?verbose"); code != http.StatusOK {
		t.Errorf("livez: %d %s", code, body)
	}
	var overview adminapi.Overview
	n.GetJSON("/v1/overview", &overview)
	if h := overview.Health; h.Level != "bad" || !strings.Contains(h.Text, "holdfast snapshot save") {
		t.Errorf("the page says %+v", h)
	}
	if _, metrics := n.Get("/metrics"); !strings.Contains(metrics, "\nholdfast_files_missing 1\n") {
		t.Error("the metric does not show it")
	}
	if !strings.Contains(n.Log(), `level=ERROR msg="node `+n.ID+` has lost its files`) {
		t.Error("the log does not show it")
	}
	_, archive := n.Get("/v1/snapshot")
	if m, _, err := backup.Read(strings.NewReader(archive)); err != nil || m.Locks < locks {
		t.Errorf("the backup has %d of %d locks: %v", m.Locks, locks, err)
	}
}

func TestDeletedFilesAreNoticed(t *testing.T) {
	t.Parallel()
	patterns := map[string][]string{
		cluster.LogStoreWAL:  {"", "*", "node.json", "raft.db", "raft.mark", "wal", "wal/*.wal", "wal/wal-meta.db", "snapshots"},
		cluster.LogStoreBolt: {"", "raft.db"},
	}
	for store, list := range patterns {
		for _, pattern := range list {
			t.Run(store+":"+pattern, func(t *testing.T) {
				t.Parallel()
				Run(t, frequentSnapshots(store), func(t *testing.T, c *Cluster) {
					n := c.Nodes[0]
					grantMany(n, "before", 60)
					reports(t, n)
					awaitSnapshotState(t, n, false)
					paths, _ := filepath.Glob(filepath.Join(n.Config.Cluster.DataDir, pattern))
					for _, path := range paths {
						check(t, os.RemoveAll(path))
					}
					deleted := time.Now()
					reports(t, n, problem.FilesMissing)
					elapsed(t, "noticing it", deleted, 0, 3*time.Second)

					grantMany(n, "after", 60)
					conn := n.Dial()
					release(conn, "short", conn.Lock("short", 5)) // a row for the history
					time.Sleep(2 * time.Second)
					checkLastCopyIsSafe(t, n, 120)
					if _, err := os.Stat(n.Config.Cluster.DataDir); pattern == "" && err == nil {
						t.Error("the node has created another directory at the path")
					}
				})
			})
		}
	}
}

// The snapshot cannot be finished, so the node fails before it has noticed the loss. It must still keep the last copy.
func TestFilesDeletedDuringASnapshot(t *testing.T) {
	t.Parallel()
	for _, store := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		for _, dir := range []string{"", "snapshots"} {
			t.Run(store+":"+dir, func(t *testing.T) {
				t.Parallel()
				Run(t, frequentSnapshots(store), func(t *testing.T, c *Cluster) {
					n := c.Nodes[0]
					grantMany(n, "before", 60)
					n.Stop()
					n.Config.Cluster.SnapshotThreshold = 1
					n.Config.Cluster.SnapshotInterval = time.Minute // so that the next one starts after the takeover
					n.Start()
					c.WaitReady()
					n.SetDiskLatency(200 * time.Millisecond)

					awaitSnapshotState(t, n, true)
					check(t, os.RemoveAll(filepath.Join(n.Config.Cluster.DataDir, dir)))
					time.Sleep(time.Minute)
					if role := n.Status().Role; role != cluster.RoleStopped {
						t.Fatalf("the node is %s, want it to have failed", role)
					}
					checkLastCopyIsSafe(t, n, 60)
				})
			})
		}
	}
}

func TestEmptySnapshotDirectoryIsCreatedAgain(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		grantMany(n, "job", 1)
		dir := filepath.Join(n.Config.Cluster.DataDir, "snapshots")
		check(t, os.Remove(dir))
		time.Sleep(5 * time.Second)

		n.Kill()
		check(t, os.Remove(dir)) // fails unless the running node has created it
		n.Start()
		locks := c.WaitReady().Parts().Cluster.Table().Len()
		if locks != 1 || strings.Contains(n.Log(), "has lost its files") {
			t.Errorf("%d locks, want 1 and no report of lost files", locks)
		}

		// With more missing, the directory stays as it is, so that the files can be moved back.
		check(t, os.Remove(filepath.Join(n.Config.Cluster.DataDir, "node.json")))
		check(t, os.Remove(dir))
		reports(t, n, problem.FilesMissing)
		if _, err := os.Stat(dir); err == nil {
			t.Error("it was created although another file is missing")
		}
	})
}

func TestDeletedSnapshotIsReplaced(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"*", "*/state.bin", "*/meta.json"} {
		t.Run(pattern, func(t *testing.T) {
			t.Parallel()
			Run(t, frequentSnapshots(cluster.LogStoreWAL), func(t *testing.T, c *Cluster) {
				n := c.Nodes[0]
				grantMany(n, "job", 100)
				n.Stop()
				n.Config.Cluster.SnapshotThreshold = 1 << 20 // so that no other snapshot is due
				n.Start()
				c.WaitReady()
				paths, _ := filepath.Glob(filepath.Join(n.Config.Cluster.DataDir, "snapshots", pattern))
				for _, path := range paths {
					check(t, os.RemoveAll(path))
				}
				reports(t, n, problem.FilesMissing)
				reports(t, n)

				n.Kill()
				n.Start()
				if locks := c.WaitReady().Parts().Cluster.Table().Len(); locks != 100 {
					t.Errorf("%d locks after the restart, want 100", locks)
				}
			})
		})
	}
}

// A drain or a rolling restart must not begin to discard the last copies.
func TestPlannedStopCountsNoVoterWithoutFiles(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		for _, n := range c.Nodes {
			check(t, os.Rename(n.Config.Cluster.DataDir, n.Config.Cluster.DataDir+".moved"))
		}
		time.Sleep(3 * time.Second)
		c.Nodes[0].PlanStop()
		time.Sleep(2 * time.Minute)
		if c.Nodes[0].Exited() {
			t.Fatal("the node has stopped")
		}

		for _, n := range c.Nodes {
			check(t, os.Rename(n.Config.Cluster.DataDir+".moved", n.Config.Cluster.DataDir))
		}
		time.Sleep(10 * time.Second)
		if !c.Nodes[0].Exited() {
			t.Error("the node still waits")
		}
	})
}

// The node keeps writing to the moved files, so they must stay a complete directory.
func TestMovedDirectoryStaysComplete(t *testing.T) {
	t.Parallel()
	for _, store := range []string{cluster.LogStoreWAL, cluster.LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			Run(t, frequentSnapshots(store), func(t *testing.T, c *Cluster) {
				n := c.Nodes[0]
				dir := n.Config.Cluster.DataDir
				grantMany(n, "before", 30)
				check(t, os.Rename(dir, dir+".moved"))
				check(t, os.CopyFS(dir, os.DirFS(dir+".moved"))) // a copy at the path is not the open directory
				grantMany(n, "after", 150)
				checkLastCopyIsSafe(t, n, 180)

				n.Kill()
				n.WipeDisk()
				check(t, os.Rename(dir+".moved", dir))
				n.Start()
				if locks := c.WaitReady().Parts().Cluster.Table().Len(); locks != 180 {
					t.Errorf("%d locks after the restart, want 180", locks)
				}
			})
		})
	}
}

func TestFailedNodeOutlivesItsFiles(t *testing.T) {
	t.Parallel()
	Run(t, Config{Nodes: 1}, func(t *testing.T, c *Cluster) {
		n := c.Nodes[0]
		dir := n.Config.Cluster.DataDir
		n.Dial().Lock("job", 250)
		check(t, os.Rename(dir, dir+".moved"))
		n.PauseDisk(70 * time.Second) // beyond the store timeout
		time.Sleep(3 * time.Minute)
		if role := n.Status().Role; role != cluster.RoleStopped {
			t.Fatalf("the node is %s, want it to have failed", role)
		}
		checkLastCopyIsSafe(t, n, 1)

		check(t, os.Rename(dir+".moved", dir))
		if err := n.WaitFailure(); !strings.Contains(err.Error(), "disk hangs") {
			t.Error(err)
		}
	})
}

func TestJoinOnly(t *testing.T) {
	t.Parallel()
	// Any one initial member keeps all of them from bootstrapping.
	for _, tc := range []struct {
		nodes    int
		joinOnly []int
	}{{1, []int{0}}, {3, []int{0, 1, 2}}, {3, []int{0}}, {3, []int{2}}} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			t.Parallel()
			Run(t, Config{Nodes: tc.nodes}, func(t *testing.T, c *Cluster) {
				token := c.Leader().Dial().Lock("job", 250)
				for _, i := range tc.joinOnly {
					c.Nodes[i].Config.Cluster.JoinOnly = true
				}
				if replaced := c.Nodes[tc.joinOnly[0]]; tc.nodes > 1 {
					replaced.Kill()
					startEmpty(replaced)
					c.WaitReady()
				}

				volumes := map[*Node]string{}
				for _, n := range c.Nodes {
					n.Kill()
					volumes[n] = n.DataDir()
				}
				for _, n := range c.Nodes {
					n.Config.Cluster.DataDir += ".unmounted"
					n.Start()
				}
				refusesToForm(t, c)
				for _, n := range c.Nodes {
					if waiting := n.Status().Waiting; !strings.Contains(waiting, "--join-only") {
						t.Errorf("%s waits for %s", n.ID, waiting)
					}
					n.Kill()
					n.Config.Cluster.DataDir = volumes[n]
				}
				for _, n := range c.Nodes {
					n.Start()
				}
				heldBy(t, c.WaitReady().Dial(), "job", token)
			})
		})
	}
}
