//go:build integration

package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client/examples/internal/trial"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

const (
	jobTime     = 5 * time.Minute
	gracePeriod = 15 * time.Minute // as in "Deploy without losing a run"
)

// A fleet is the processes of the example on two machines.
type fleet struct {
	t         *testing.T
	c         *virtual.Cluster
	started   atomic.Int32
	running   chan *process // gets the process of each attempt
	completed atomic.Int32
}

// A process does nothing more once run has returned, or it has been killed.
type process struct {
	worker *trial.Worker
	alive  context.Context
	kill   func()
}

func (f *fleet) start() *process {
	name := fmt.Sprint("process", f.started.Add(1))
	alive, end := context.WithCancel(context.Background())
	p := &process{alive: alive}
	p.worker = trial.Start(f.t, f.c, name, func(ctx context.Context, w *trial.Worker) error {
		defer end()
		return run(ctx, w.Client, func(ctx context.Context) error { return f.report(ctx, p) })
	})
	p.kill = func() {
		f.c.Net.Host(name).Crash()
		end()
		p.worker.Client.Close()
	}
	return p
}

func (f *fleet) report(ctx context.Context, p *process) error {
	f.running <- p
	select {
	case <-time.After(jobTime):
		f.completed.Add(1)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.alive.Done():
		return p.alive.Err()
	}
}

// restart sends SIGTERM to all the processes at once, and replaces them when they have exited.
func (f *fleet) restart(processes ...*process) {
	deadline := time.Now().Add(gracePeriod)
	for _, p := range processes {
		go func() {
			p.worker.Stop()
			p.kill()
		}()
	}
	for _, p := range processes {
		<-p.alive.Done()
		f.start()
	}
	if time.Now().After(deadline) {
		f.t.Error("a process has outlasted the grace period")
	}
}

// Each deploy begins a minute into a run.
var deploys = map[string]func(f *fleet, holder, waiter *process){
	"rolling, the holder first": func(f *fleet, holder, waiter *process) {
		f.restart(holder)
		f.restart(waiter)
	},
	"rolling, the waiter first": func(f *fleet, holder, waiter *process) {
		f.restart(waiter)
		f.restart(holder)
	},
	"all at once": func(f *fleet, holder, waiter *process) {
		f.restart(holder, waiter)
	},
	"after the success": func(f *fleet, holder, waiter *process) {
		time.Sleep(jobTime)
		began := time.Now()
		f.restart(holder, waiter)
		if took := time.Since(began); took > time.Second {
			f.t.Errorf("idle processes took %v to stop", took)
		}
	},
	"the holder dies while it finishes": func(f *fleet, holder, waiter *process) {
		time.AfterFunc(time.Minute, holder.kill)
		f.restart(holder, waiter)
	},
}

func TestDeployLosesNoRun(t *testing.T) {
	for name, deploy := range deploys {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Run(t, virtual.Config{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
				f := &fleet{t: t, c: c, running: make(chan *process, 8)}
				waiter, other := f.start(), f.start()
				holder := <-f.running
				tick := time.Now()
				if holder == waiter {
					waiter = other
				}

				time.Sleep(time.Minute)
				deploy(f, holder, waiter)

				// The new processes run the second tick.
				for _, end := range []time.Time{tick.Add(55 * time.Minute), tick.Add(time.Hour + 2*jobTime)} {
					time.Sleep(time.Until(end))
					completed := f.completed.Swap(0)
					result := trial.LastResult(c, "billing/report")
					if completed != 1 || result != "succeeded" {
						t.Errorf("%v after the first tick: %d completed runs, and the result is %q", end.Sub(tick), completed, result)
					}
				}
			})
		})
	}
}
