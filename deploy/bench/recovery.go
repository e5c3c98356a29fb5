package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/bench"
)

// The load that fills the log fastest: many keys locked and unlocked over a few connections.
const (
	churnSessions = 4
	churnKeys     = 2048
)

// churn runs that load in the background. stop ends it and waits for it.
func (c cluster) churn(ctx context.Context) (stop func(), err error) {
	cl, err := c.open(ctx, client.WithSessions(churnSessions))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		bench.Run(ctx, bench.Holdfast(cl), bench.Config{Workers: churnKeys, Duration: fillLease})
	}()
	return func() { cancel(); cl.Close(); <-done }, nil
}

// diskWatch samples the data directories of a cluster.
type diskWatch struct {
	peak      int64              // bytes in the largest directory, preallocated space included
	snapshots [3]map[string]bool // names of the finished snapshots seen on each node
	samples   int
	writing   [3]int // samples in which a node was writing a snapshot
}

// until samples every 20 ms until done returns true or ctx ends.
func (w *diskWatch) until(ctx context.Context, c cluster, done func() bool) error {
	for !done() {
		w.samples++
		for i := range w.snapshots {
			w.sample(i, filepath.Join(c.data, nodeName(i)))
		}
		if err := pause(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (w *diskWatch) sample(node int, dir string) {
	if w.snapshots[node] == nil {
		w.snapshots[node] = map[string]bool{}
	}
	var size int64
	// Files come and go during the walk, so errors are expected.
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := d.Info(); err == nil && !d.IsDir() {
			size += info.Size()
		} else if filepath.Base(filepath.Dir(path)) != "snapshots" {
			return nil
		} else if strings.HasSuffix(path, ".tmp") {
			w.writing[node]++
		} else {
			w.snapshots[node][d.Name()] = true
		}
		return nil
	})
	w.peak = max(w.peak, size)
}

func nodeName(index int) string { return "n" + strconv.Itoa(index+1) }

// recovery measures disk use under churn, kills all nodes in the middle of it, and times their restart.
func (t *trial) recovery(store string) func(context.Context, cluster) error {
	return func(ctx context.Context, c cluster) error {
		stop, err := c.churn(ctx)
		if err != nil {
			return err
		}
		var w diskWatch
		length, start := 3*t.duration, time.Now()
		err = w.until(ctx, c, func() bool { return time.Since(start) >= length })
		err = errors.Join(err, c.devAll(ctx, "stop", "--signal", "KILL"))
		stop()
		if err != nil {
			return err
		}
		what := fmt.Sprintf("%d keys cycled for %v, %s", churnKeys, length, store)
		t.add(what+": peak disk use of a node", "%.0f MB, %d snapshots", float64(w.peak)/1e6, len(w.snapshots[0]))
		start = time.Now()
		if err := c.devAll(ctx, "start"); err != nil {
			return err
		}
		if err := c.eventually(ctx, c.grantOne); err != nil {
			return err
		}
		t.add(what+": first grant after restarting all", "%.1f s", time.Since(start).Seconds())
		return nil
	}
}

// devAll runs a "holdfast dev" subcommand on all nodes at once.
func (c cluster) devAll(ctx context.Context, verb string, flags ...string) (err error) {
	results := make(chan error)
	for i := range 3 {
		go func() { results <- c.dev(ctx, append([]string{verb, nodeName(i)}, flags...)...) }()
	}
	for range 3 {
		err = errors.Join(err, <-results)
	}
	return err
}

func (c cluster) grantOne(ctx context.Context) error {
	cl, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	// A new key each time: an earlier attempt may have been granted unnoticed.
	_, err = cl.Acquire(ctx, fmt.Sprint("restarted/", time.Now().UnixNano()))
	return err
}

// outageSnapshots is how many snapshots take the leader's log past a stopped follower.
const outageSnapshots = 5

// lagging runs churn on top of a million held locks. A follower stays down until the log no longer
// reaches it, and must then catch up from a snapshot while the load continues.
func (t *trial) lagging(ctx context.Context, c cluster) error {
	n := max(1_000_000/t.scale, 1)
	if err := c.fill(ctx, n); err != nil {
		return err
	}
	down, err := c.killFollower(ctx)
	if err != nil {
		return err
	}
	stop, err := c.churn(ctx)
	if err != nil {
		return err
	}
	defer stop()
	var w diskWatch
	up, start := (down+1)%3, time.Now()
	w.sample(up, filepath.Join(c.data, nodeName(up)))
	before := len(w.snapshots[up])
	outage, cancel := context.WithTimeout(ctx, fillLease/4)
	defer cancel()
	if err := w.until(outage, c, func() bool { return len(w.snapshots[up]) >= before+outageSnapshots }); err != nil {
		return fmt.Errorf("wait for %d snapshots: %w", outageSnapshots, err)
	}
	what := fmt.Sprintf("%d locks held, %d keys cycled", n, churnKeys)
	t.add(what+": snapshots", "every %.1f s, %d %% of the time", time.Since(start).Seconds()/outageSnapshots, 100*w.writing[up]/w.samples)
	t.add(what+": peak disk use with a follower down", "%.0f MB", float64(w.peak)/1e6)
	took, err := c.startUntilReady(ctx, down)
	if err != nil {
		return err
	}
	t.add(what+": time until that follower is ready", "%.1f s", took.Seconds())
	return c.checkHeld(ctx, n)
}
