package systemtest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// These tests follow docs/replicas.md.

// rivalry counts what happens to jobs that run until they are told to stop, while a rival waits for each key. Unlike in a
// contest, an overlap does not fail the test, so that a wrong remedy can serve as a control.
type rivalry struct{ started, stopped, overlaps atomic.Int64 }

const rivalryKeys = 10

func startRivalry(t *testing.T, c *Cluster, prefix string) *rivalry {
	r := &rivalry{}
	clients := []*client.Client{c.Client(), c.Client()}
	for i := range rivalryKeys {
		var running atomic.Int64
		job := func(ctx context.Context) error {
			r.started.Add(1)
			if running.Add(1) > 1 {
				r.overlaps.Add(1)
			}
			<-ctx.Done()
			r.stopped.Add(1)
			sleep.For(t.Context(), time.Second) // it cleans up
			running.Add(-1)
			return nil
		}
		for _, cl := range clients {
			go func() {
				for sleep.For(t.Context(), Prompt) {
					_ = cl.Do(t.Context(), fmt.Sprint(prefix, i), job, client.WithWait(time.Hour), client.WithRetry())
				}
			}()
		}
	}
	r.awaitJobs(t)
	return r
}

// awaitJobs waits until each key has a job that has not been told to stop.
func (r *rivalry) awaitJobs(t *testing.T) {
	t.Helper()
	Eventually(t, func() error {
		if n := r.started.Load() - r.stopped.Load(); n != rivalryKeys {
			return fmt.Errorf("%d jobs run", n)
		}
		return nil
	})
}

func (r *rivalry) expect(t *testing.T, stopped, overlaps int64) {
	t.Helper()
	r.awaitJobs(t)
	if r.stopped.Load() != stopped || r.overlaps.Load() != overlaps {
		t.Errorf("%d jobs were stopped and %d overlapped, want %d and %d", r.stopped.Load(), r.overlaps.Load(), stopped, overlaps)
	}
}

func TestRemedyForADamagedFollower(t *testing.T) {
	t.Parallel()
	Run(t, Config{}, func(t *testing.T, c *Cluster) {
		damaged := c.Nodes[2]
		c.Transfer(c.Nodes[0])
		jobs := startRivalry(t, c, "job")
		c.WaitApplied(damaged)
		damaged.DamageKey("job0")
		awaitOutvoted(t, damaged)

		damaged.WipeDisk()
		damaged.Start()
		c.WaitAgreement()

		c.Transfer(damaged)
		time.Sleep(10 * time.Second) // for renewals
		jobs.expect(t, 0, 0)
	})
}

// lastIndex returns the log index up to which a stopped node's data can be recovered.
func lastIndex(t *testing.T, n *Node) uint64 {
	t.Helper()
	r, err := cluster.PreviewRecovery(n.DataDir())
	check(t, err)
	return r.Index
}

func TestRemedyForADamagedLeader(t *testing.T) {
	t.Parallel()
	const maxLease = 20 * time.Second
	for name, tc := range map[string]struct {
		overlaps int64
		remedy   func(t *testing.T, c *Cluster, damaged *Node)
	}{
		"a transfer does harm": {rivalryKeys, func(t *testing.T, c *Cluster, damaged *Node) {
			c.Transfer(c.Others(damaged)[0])
			damaged.Stop()
		}},
		"the runbook": {0, func(t *testing.T, c *Cluster, damaged *Node) {
			ms := maxLease.Milliseconds()
			if err := damaged.Change("/v1/pause", adminapi.Change{PauseMS: &ms}); err != nil {
				t.Fatal(err)
			}
			damaged.Stop()
		}},
		"the runbook if the pause is refused": {0, func(t *testing.T, c *Cluster, damaged *Node) {
			for _, n := range append(c.Others(damaged), damaged) {
				n.Stop()
			}
			best := slices.MaxFunc(c.Others(damaged), func(a, b *Node) int { return cmp.Compare(lastIndex(t, a), lastIndex(t, b)) })
			best.RecoverWithPause(maxLease)
			for _, n := range c.Others(best) {
				n.WipeDisk()
				n.Config.Cluster.JoinOnly = true
			}
			for _, n := range c.Others(damaged) {
				n.Start()
			}
			c.WaitReady()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Tune: func(c *node.Config) { c.FrontEnd.MaxLease = maxLease }}, func(t *testing.T, c *Cluster) {
				damaged := c.Nodes[0]
				c.Transfer(damaged)
				earlier := startRivalry(t, c, "earlier")
				conn := damaged.Dial()
				conn.Lock("held", 20)
				damaged.DamageKey("held")
				conn.Lock("held", 20) // only the leader counts this grant, so all its later tokens differ
				later := startRivalry(t, c, "later")
				awaitGroups(t, c, "n1 | n2, n3")
				time.Sleep(16 * time.Second) // the followers have rejected the later jobs' renewals for a lease

				tc.remedy(t, c, damaged)
				damaged.WipeDisk()
				damaged.Start()
				time.Sleep(maxLease)
				c.WaitAgreement()
				earlier.expect(t, 0, 0)
				later.expect(t, rivalryKeys, tc.overlaps)
			})
		})
	}
}
