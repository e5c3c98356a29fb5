package systemtest

import (
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func onBothStores(t *testing.T, name string, test func(*testing.T, *Cluster)) {
	for store, cfg := range map[string]Config{"wal": {}, "bolt": {Tune: onBolt}} {
		t.Run(name+" on "+store, func(t *testing.T) { Run(t, cfg, test) })
	}
}

// The pause is too short to end the leader's term, which would stop the clock anyway. TestNemesisJobs has this case for
// the default store.
func TestDiskPauseGivesNoJobASecondHolder(t *testing.T) {
	t.Parallel()
	checkStaggeredJobs(t, Config{Tune: onBolt}, 20, 3*time.Second, func(c *Cluster) {
		pauseAllDisks(c, 2500*time.Millisecond)
	})
}

// Each commit counts for up to a second of the lease.
func TestDeadHolderExpiresOnSlowDisks(t *testing.T) {
	t.Parallel()
	const leaseSeconds = 10
	for name, tc := range map[string]struct {
		cfg           Config
		fsync, commit time.Duration
	}{
		"slow":                         {Config{}, workingFsync, workingFsync},
		"slower than the clock allows": {Config{}, 2 * time.Second, 2 * time.Second},
		"bolt":                         {Config{Tune: onBolt}, workingFsync, 4 * workingFsync}, // two on the leader, then two on a follower
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, tc.cfg, func(t *testing.T, c *Cluster) {
				rival, began := c.Client(), time.Now()
				c.Leader().Dial().Lock("job", leaseSeconds)
				for _, n := range c.Nodes {
					n.SetDiskLatency(tc.fsync)
				}
				_, err := rival.Acquire(t.Context(), "job",
					client.WithWait(Patience), client.WithLease(time.Minute), client.WithRetry())
				check(t, err)
				t.Log("granted after", time.Since(began))
				commit := tc.commit + Prompt
				limit := leaseSeconds*max(commit, time.Second) + 2*commit
				elapsed(t, "the next grant", began, leaseSeconds*time.Second, limit)
			})
		})
	}
}

// A call waits for the fsync in progress and then for its own, so each attempt of a release is answered after its retry.
func TestNoCallFailsOnSlowDisks(t *testing.T) {
	t.Parallel()
	for _, fsync := range []time.Duration{600 * time.Millisecond, 1200 * time.Millisecond, 2 * time.Second} {
		t.Run(fsync.String(), func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				callers := loadtest.Loop{Callers: 4, Options: []client.AcquireOption{client.WithLease(time.Minute)}}.Start(t, c.Client(), c.Client())
				for _, n := range c.Nodes {
					n.SetDiskLatency(fsync)
				}
				rate := callers.Rate(30 * time.Second)
				if errs := callers.Stop(); len(errs) > 0 || rate == 0 {
					t.Errorf("%.1f grants per second, errors %v", rate, errs)
				}
			})
		})
	}
}

// A caller such as curl tries no second node after a 503.
func TestNodeWithHungDiskRedirects(t *testing.T) {
	t.Parallel()
	for role, choose := range map[string]func(*Cluster) *Node{
		"leader":   (*Cluster).Leader,
		"follower": func(c *Cluster) *Node { return c.Others(c.Leader())[0] },
	} {
		onBothStores(t, role, func(t *testing.T, c *Cluster) {
			startJob(t, c, "job") // its ticks write to the disks
			hung := choose(c)
			hung.PauseDisk(45 * time.Second)
			time.Sleep(10 * time.Second)
			first := c.WaitLeader(hung)
			contains(t, acquireOverHTTP(hung, `{"key":"a"}`), "200 from "+first.HTTP)

			check(t, first.Parts().Cluster.TransferLeadership(t.Context()))
			second := c.WaitLeader(first)
			time.Sleep(time.Second)
			contains(t, acquireOverHTTP(hung, `{"key":"b"}`), "200 from "+second.HTTP)
			cl, err := client.Open(t.Context(), []string{hung.Client}, c.Options()...)
			check(t, err)
			cl.Close()

			second.PowerOff()
			time.Sleep(3 * time.Second)
			contains(t, acquireOverHTTP(hung, `{"key":"c"}`), "503 from "+hung.HTTP)
		})
	}
}

// A node that exits fails the test.
func TestStoreTimeoutAboveItsDefault(t *testing.T) {
	t.Parallel()
	patient := Config{Tune: func(c *node.Config) { c.Cluster.StoreTimeout = 5 * time.Minute }}
	Run(t, patient, func(t *testing.T, c *Cluster) {
		token := c.Leader().Dial().Lock("job", 10)
		for _, n := range c.Nodes {
			n.PauseDisk(90 * time.Second)
		}
		time.Sleep(89 * time.Second)
		for _, n := range c.Nodes {
			check(t, n.Parts().Cluster.Liveness())
		}
		time.Sleep(3 * time.Second)
		keep(c.WaitReady().Dial(), "job", token, 10)
	})
}
