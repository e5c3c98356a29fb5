// Package trial has the workers and the faults with which the examples are tested, in virtual time.
package trial

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Worker is one copy of an example, on a machine of its own.
type Worker struct {
	Name     string // also that of its machine
	Client   *client.Client
	Log      *slog.Logger
	Warnings clustertest.Log // what Log has recorded

	cancel context.CancelFunc
	done   chan struct{}
}

// Start runs a worker until Stop or the end of the test. It must not return sooner.
func Start(t *testing.T, c *virtual.Cluster, name string, run func(context.Context, *Worker) error) *Worker {
	ctx, cancel := context.WithCancel(t.Context())
	w := &Worker{Name: name, cancel: cancel, done: make(chan struct{})}
	w.Log = slog.New(slog.NewTextHandler(&w.Warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	w.Client = c.Client(client.WithDialer(c.Net.Host(name).Dial), client.WithLogger(w.Log))
	go func() {
		defer close(w.done)
		err := run(ctx, w)
		if ctx.Err() == nil {
			t.Errorf("%s has stopped: %v", name, err)
		}
	}()
	t.Cleanup(w.Stop)
	return w
}

// Stop ends the worker as SIGTERM does, and waits for it.
func (w *Worker) Stop() {
	w.cancel()
	<-w.done
}

// CrashLeader kills the cluster's leader, and restarts it once another node leads.
func CrashLeader(c *virtual.Cluster) {
	leader := c.WaitLeader()
	leader.Kill()
	c.WaitLeader(leader)
	leader.Start()
	c.WaitReady()
}

// Outage leaves the cluster without a quorum for 20 s, which is longer than the default lease.
func Outage(c *virtual.Cluster) {
	followers := c.Others(c.WaitLeader())
	for _, n := range followers {
		n.Kill()
	}
	time.Sleep(20 * time.Second)
	for _, n := range followers {
		n.Start()
	}
	c.WaitReady()
}

// LastResult returns the result of a scheduled job's last run as "holdfast jobs" shows it, or "" if it lists none.
func LastResult(c *virtual.Cluster, key string) string {
	var list jobindex.List
	c.WaitLeader().GetJSON("/v1/jobs?key="+key, &list)
	if len(list.Jobs) == 0 || list.Jobs[0].LastRun == nil || !list.Jobs[0].Scheduled {
		return ""
	}
	return list.Jobs[0].LastRun.ResultText()
}
