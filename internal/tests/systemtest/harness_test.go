package systemtest

import (
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Each way of losing the leader looks different on the network, and the callers get over each of them.
func TestWaysToLoseTheLeader(t *testing.T) {
	t.Parallel()
	// The client pings a silent session, looks for another leader, and gives the session a last chance.
	const silentSession = 2 * time.Second
	for name, way := range map[string]struct {
		lose, regain func(*Node)
		dial         error
		noticed      time.Duration
	}{
		"kill":      {(*Node).Kill, (*Node).Start, syscall.ECONNREFUSED, 0},
		"power off": {(*Node).PowerOff, (*Node).Start, context.DeadlineExceeded, silentSession},
		"freeze":    {(*Node).Freeze, (*Node).Thaw, nil, silentSession},
	} {
		for suffix, secured := range map[string]bool{"": false, " with TLS": true} {
			t.Run(name+suffix, func(t *testing.T) {
				Run(t, Config{TLS: secured}, func(t *testing.T, c *Cluster) {
					loop := loadtest.Loop{Period: Prompt, Options: []client.AcquireOption{client.WithRetry()}}
					callers := loop.Start(t, c.Client())
					time.Sleep(100 * time.Millisecond)
					old, term, lost := c.Leader(), c.Term(), time.Now()
					way.lose(old)
					ctx, cancel := context.WithTimeout(t.Context(), Prompt)
					defer cancel()
					if _, err := c.Net.Host("prober").Dial(ctx, "tcp", old.Client); !errors.Is(err, way.dial) {
						t.Errorf("dial: %v, want %v", err, way.dial)
					}
					limit := max(FailoverLimit(c.Term()-term)+clientBackoff, way.noticed)
					time.Sleep(time.Until(lost.Add(limit + time.Second)))
					if gap := callers.LongestGap(lost); gap > limit {
						t.Errorf("no grant for %v, want at most %v", gap, limit)
					}
					way.regain(old)
					c.WaitReady()
					if errs := callers.Stop(); len(errs) > 0 {
						t.Error(errs)
					}
					c.CheckReplicas()
				})
			})
		}
	}
}

// A cycle of one caller is two commits, and each waits for the leader's fsync.
func TestDiskLatencySetsTheRate(t *testing.T) {
	t.Parallel()
	Run(t, withoutHandover, func(t *testing.T, c *Cluster) {
		callers := loadtest.Loop{}.Start(t, c.Client())
		for _, fsync := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond} {
			c.Leader().SetDiskLatency(fsync)
			const cycles = 20
			window := cycles * 2 * fsync
			if got := callers.Rate(window) * window.Seconds(); got < cycles*3/4 || got > cycles+1 {
				t.Errorf("%.0f cycles in %v with an fsync of %v", got, window, fsync)
			}
		}
	})
}

func TestNodeExitsWhenItsDiskHangs(t *testing.T) {
	t.Parallel()
	Run(t, Config{Tune: func(c *node.Config) { c.Cluster.StoreTimeout = 5 * time.Second }}, func(t *testing.T, c *Cluster) {
		old := c.Leader()
		token := old.Dial().Lock("job", 60)
		old.SetDiskLatency(old.Config.Cluster.StoreTimeout + time.Second)
		if err := old.WaitFailure(); !strings.Contains(err.Error(), "hangs") {
			t.Errorf("the node failed with %q", err)
		}
		old.SetDiskLatency(DiskLatency)
		old.Start()
		if s := c.WaitReady().Dial().Query("job"); s.Token != token {
			t.Errorf("the lock says %+v, want token %d", s, token)
		}
	})
}
