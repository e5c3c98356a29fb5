package systemtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/jobs"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func compactEarly(cfg *node.Config) {
	cfg.Cluster.LogStore = "bolt" // the WAL would keep serving compacted entries
	cfg.Cluster.SnapshotInterval = time.Second
	cfg.Cluster.SnapshotThreshold = 32
	cfg.Cluster.TrailingLogs = 64
}

// changeIndexes changes the running nodes' indexes of jobs directly, because a full one would take long through the log.
func changeIndexes(c *virtual.Cluster, change func(*jobindex.Index)) {
	time.Sleep(time.Second) // so that they cover the same entries
	x := c.Leader().Parts().Cluster.History().JobRecords().Index()
	change(x)
	for _, n := range c.Running() {
		n.Parts().Cluster.History().MergeJobs(x.Records())
	}
	time.Sleep(time.Second) // for the writer
}

// addJobs adds n jobs that have succeeded.
func addJobs(x *jobindex.Index, n int, keyOf func(i int) string) {
	for i := range n {
		result := jobs.Result{Kind: jobs.Succeeded, Scheduled: i < jobindex.MaxScheduled}
		x.Ended(jobindex.Ending{Key: keyOf(i), Limit: 1, Result: result, Run: jobindex.Run{
			Result: "succeeded", Token: fmt.Sprint(400335184409540 + i), EndedAt: time.Now().Add(-time.Duration(i) * time.Millisecond),
			HolderIdentity: "billing", HolderLabel: fmt.Sprint("web", i%50, "/holdfast/", i), HolderAddr: fmt.Sprint("10.0.0.7:", 20_000+i),
		}})
	}
}

// catchUpFromSnapshot starts a stopped node once the others have compacted their logs, and returns its index.
func catchUpFromSnapshot(t *testing.T, c *virtual.Cluster, n *virtual.Node) *jobindex.Records {
	cl := c.Client()
	for range 100 {
		check(t, cl.Do(t.Context(), "filler", succeed))
	}
	time.Sleep(5 * time.Second)
	n.Start()
	c.WaitReady()
	time.Sleep(10 * time.Second)
	if !strings.Contains(n.Log(), "installed the leader's snapshot") {
		t.Fatal("the node has caught up from the log")
	}
	return n.Parts().Cluster.History().JobRecords()
}

func TestJobsStayForgottenOnANodeThatWasDown(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Tune: compactEarly}, func(t *testing.T, c *virtual.Cluster) {
		const forgotten = 1200
		keyOf := func(i int) string { return fmt.Sprint("customers/", i) }
		changeIndexes(c, func(x *jobindex.Index) { addJobs(x, forgotten+1, keyOf) })
		absent := c.Others(c.Leader())[0]
		absent.Stop()
		for i := range forgotten {
			check(t, c.Leader().Change("/v1/jobs/forget", adminapi.Change{Key: keyOf(i)}))
		}

		if got := catchUpFromSnapshot(t, c, absent).Jobs; len(got) != 1 {
			t.Errorf("the node lists %d jobs, want only the one that was not forgotten", len(got))
		}
	})
}

// Each key has 64 bytes, of which gzip can save few.
func TestFullIndexIsExchangedAndSaved(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Config{Tune: compactEarly}, func(t *testing.T, c *virtual.Cluster) {
		const keyBytes = 64
		allJobs := jobindex.MaxScheduled + jobindex.MaxUnscheduled
		if testing.Short() {
			allJobs = 100
		}
		random := rand.New(rand.NewPCG(1, 2))
		randomKey := func(int) string {
			key := make([]byte, keyBytes)
			for i := range key {
				key[i] = byte('!' + random.IntN(94))
			}
			return string(key)
		}
		absent := c.Others(c.WaitReady())[0]
		absent.Stop()
		changeIndexes(c, func(x *jobindex.Index) {
			addJobs(x, allJobs, randomKey)
			for i := range 40_000 {
				x.Forget(randomKey(i), time.Now().UnixMilli())
			}
		})

		wantFull := func(r *jobindex.Records) {
			t.Helper()
			if len(r.Jobs) != allJobs || len(r.Forgotten) != 2<<20/keyBytes {
				t.Errorf("the node has %d jobs and %d tombstones", len(r.Jobs), len(r.Forgotten))
			}
		}
		wantFull(catchUpFromSnapshot(t, c, absent))
		for _, n := range c.Nodes {
			n.Stop()
		}
		absent.Start()
		wantFull(absent.Parts().Cluster.History().JobRecords())
	})
}
