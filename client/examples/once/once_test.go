//go:build integration

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/examples/internal/trial"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

func TestThreeSchedulersCompleteEachTickOnce(t *testing.T) {
	virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		var runs, failures atomic.Int32
		report := func(context.Context) error {
			runs.Add(1)
			time.Sleep(time.Second)
			if failures.Add(-1) >= 0 {
				return errors.New("no space left")
			}
			return nil
		}
		for i := range 3 {
			trial.Start(t, c, fmt.Sprint("worker", i), func(ctx context.Context, w *trial.Worker) error { return run(ctx, w.Client, report) })
		}

		for _, tick := range []struct {
			failures, runs int32
			outage         time.Duration
			result         string
		}{{0, 1, 0, "succeeded"}, {3, 3, 0, "failed"}, {1, 2, 30 * time.Second, "succeeded"}} {
			time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour - time.Second)))
			runs.Store(0)
			failures.Store(tick.failures)
			if tick.outage > 0 {
				c.Nodes[0].Kill()
				time.Sleep(tick.outage)
				c.Nodes[0].Start()
			}

			time.Sleep(time.Minute)
			if result := trial.LastResult(c, "billing/report"); runs.Load() != tick.runs || result != tick.result {
				t.Errorf("tick %+v: %d runs, and the result is %q", tick, runs.Load(), result)
			}
		}
	})
}
