package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/bench"
)

// trial holds the state of one run of limits, which measures a cluster's resource use under heavy load.
type trial struct {
	setup
	duration time.Duration
	scale    int // divides the numbers of locks, acquires and sessions
	progress io.Writer
	table    [][]string
}

func limits(ctx context.Context, args []string, out, progress io.Writer) error {
	t := trial{progress: progress, table: [][]string{{"measurement", "result"}}}
	flags := flag.NewFlagSet("limits", flag.ContinueOnError)
	t.setup.flags(flags)
	flags.DurationVar(&t.duration, "duration", 10*time.Second, "duration of each measurement")
	flags.IntVar(&t.scale, "scale", 1, "divide the numbers of locks, acquires and sessions by this factor")
	only := flags.String("only", "", "run only the parts whose name starts with this: renewed, idle, waiting, flooded, held, recovery-wal, recovery-bolt, lagging")
	if err := t.parse(flags, args); err != nil {
		return err
	}
	if t.scale < 1 || t.duration <= 0 {
		return fmt.Errorf("-scale and -duration must be positive")
	}
	defer t.clean()
	dir := t.dir
	for _, part := range []struct {
		name  string
		run   func(context.Context, cluster) error
		flags []string // extra node flags
	}{
		{"renewed", t.renewed, nil}, {"idle", t.idle, nil}, {"waiting", t.waiting, nil}, {"flooded", t.flooded, nil}, {"held", t.held, nil},
		{"recovery-wal", t.recovery("wal"), []string{"--log-store", "wal"}},
		{"recovery-bolt", t.recovery("bolt"), []string{"--log-store", "bolt"}},
		{"lagging", t.lagging, nil},
	} {
		if !strings.HasPrefix(part.name, *only) {
			continue
		}
		// Each part gets a new cluster, because a node does not return freed memory to the OS
		// immediately.
		t.dir = filepath.Join(dir, part.name)
		c, err := startCluster(ctx, &t.setup, 1_000_000, part.flags...)
		if err != nil {
			return err
		}
		err = part.run(ctx, c)
		c.stop()
		if err != nil {
			return err
		}
	}
	if len(t.table) == 1 {
		return fmt.Errorf("-only %q matches no part: -help lists them", *only)
	}
	markdown(out, t.table)
	fmt.Fprintf(out, "\n%s\n", machine())
	return nil
}

func (t *trial) add(what, format string, args ...any) {
	t.table = append(t.table, []string{what, fmt.Sprintf(format, args...)})
	fmt.Fprintf(t.progress, "%s: %s\n", what, fmt.Sprintf(format, args...))
}

// maxCPU returns the CPU use of the busiest node over t.duration, in percent of one core.
func (t *trial) maxCPU(ctx context.Context, c cluster) (float64, error) {
	before, err := c.nodes(ctx)
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if err := pause(ctx, t.duration); err != nil {
		return 0, err
	}
	after, err := c.nodes(ctx)
	if err != nil {
		return 0, err
	}
	highest := 0.0
	for i := range after {
		highest = max(highest, (after[i].cpu-before[i].cpu)/time.Since(start).Seconds())
	}
	return 100 * highest, nil
}

func (t *trial) renewed(ctx context.Context, c cluster) error {
	cl, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	n := max(1000/t.scale, 1)
	if _, err := bench.Hold(ctx, cl, n, true); err != nil {
		return err
	}
	cpu, err := t.maxCPU(ctx, c)
	t.add(fmt.Sprintf("%d locks being renewed, otherwise idle: CPU of the busiest node", n), "%.1f %% of a core", cpu)
	return err
}

func (t *trial) idle(ctx context.Context, c cluster) error {
	before, err := c.leader(ctx)
	if err != nil {
		return err
	}
	baseline, err := t.maxCPU(ctx, c)
	if err != nil {
		return err
	}
	n := max(10_000/t.scale, 1)
	// A client connects to each of its endpoints, so all three would triple this process's descriptors.
	closeAll, err := bench.Idle(ctx, n, func(ctx context.Context) (*client.Client, error) {
		return client.Open(ctx, []string{before.addr}, client.WithSessions(1))
	})
	if err != nil {
		return err
	}
	defer closeAll()
	// Opening the sessions is not part of their steady-state cost. Wait until that garbage has been
	// collected and returned to the OS, which takes a few seconds.
	if err := pause(ctx, t.duration); err != nil {
		return err
	}
	cpu, err := t.maxCPU(ctx, c)
	if err != nil {
		return err
	}
	after, err := c.leader(ctx)
	t.add(fmt.Sprintf("%d idle sessions: leader memory for each", n), "%.1f KB", (after.resident-before.resident)/float64(n)/1000)
	t.add(fmt.Sprintf("%d idle sessions: CPU of the busiest node", n), "%.1f %% of a core, %.1f %% without them", cpu, baseline)
	return err
}

func (t *trial) waiting(ctx context.Context, c cluster) error {
	before, err := c.leader(ctx)
	if err != nil {
		return err
	}
	n := max(50_000/t.scale, 1)
	cl, err := c.open(ctx, client.WithSessions(bench.SessionsFor(n)))
	if err != nil {
		return err
	}
	defer cl.Close()
	// Disable GC: with one goroutine per waiter, a collection delays this process's requests by 30 ms,
	// which would be measured as late timeouts.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	w := bench.Wait(ctx, cl, n, bench.Usual)
	defer w.Stop()
	if err := c.eventually(ctx, func(ctx context.Context) error { return c.queued(ctx, n*9/10) }); err != nil {
		return err
	}
	after, err := c.leader(ctx)
	if err != nil {
		return err
	}
	w.Late() // discard the delays from the initial burst
	if err := pause(ctx, t.duration); err != nil {
		return err
	}
	late := w.Late()
	if late.Errors > 0 {
		return fmt.Errorf("%d of the waiting acquires failed", late.Errors)
	}
	t.add(fmt.Sprintf("%d waiting acquires: leader memory for each", n), "%.2f KB", (after.resident-before.resident)/float64(n)/1000)
	t.add(fmt.Sprintf("%d timeouts among them: p99 delay", late.Timeouts), "%.1f ms", late.TimeoutsP99)
	t.add(fmt.Sprintf("%d grants after lease expiry: p99 delay", late.Grants), "%.1f ms", late.GrantsP99)
	return nil
}

// queued returns an error unless a node reports at least want waiters.
func (c cluster) queued(ctx context.Context, want int) error {
	highest := 0.0
	for _, addr := range c.addrs(2) {
		values, err := metrics(ctx, addr)
		if err != nil {
			return err
		}
		highest = max(highest, values["holdfast_waiters"])
	}
	if int(highest) < want {
		return fmt.Errorf("%.0f acquires are waiting, want at least %d", highest, want)
	}
	return nil
}

// throughputRounds is how many times each of the two clusters is measured.
const throughputRounds = 5

// interleaved returns the median throughput of each cluster. It alternates between them so that
// background load on the machine affects both equally.
func (t *trial) interleaved(ctx context.Context, a, b cluster) (ofA, ofB float64, err error) {
	var perS [2][]float64
	for range throughputRounds {
		for i, c := range []cluster{a, b} {
			r, err := c.measure(ctx, bench.Config{Workers: 64, Warmup: t.duration / 50, Duration: t.duration / throughputRounds})
			if err != nil {
				return 0, 0, err
			}
			perS[i] = append(perS[i], r.PerS)
		}
	}
	return median(perS[0]), median(perS[1]), nil
}

func (t *trial) held(ctx context.Context, c cluster) error {
	emptySetup := t.setup
	emptySetup.dir, emptySetup.port = filepath.Join(t.dir, "empty"), t.port+30
	other, err := startCluster(ctx, &emptySetup, 0)
	if err != nil {
		return err
	}
	defer other.stop()
	n := max(1_000_000/t.scale, 1)
	if err := c.fill(ctx, n); err != nil {
		return err
	}
	full, empty, err := t.interleaved(ctx, c, other)
	if err != nil {
		return err
	}
	if err := c.checkHeld(ctx, n); err != nil {
		return err
	}
	nodes, err := c.nodes(ctx)
	if err != nil {
		return err
	}
	highest := 0.0
	for _, one := range nodes {
		highest = max(highest, one.resident)
	}
	what := fmt.Sprintf("%d locks held", n)
	t.add(what+": memory of the largest node", "%.0f MB", highest/1e6)
	t.add(what+": throughput", "%.0f/s, %.0f/s without them", full, empty)
	down, err := c.killFollower(ctx)
	if err != nil {
		return err
	}
	took, err := c.startUntilReady(ctx, down)
	t.add(what+": time until a killed follower is ready", "%.1f s", took.Seconds())
	return err
}

// dev runs a subcommand of "holdfast dev" on the cluster.
func (c cluster) dev(ctx context.Context, args ...string) error {
	args = append(append([]string{"dev"}, args...), "--base-port", strconv.Itoa(c.port), "--data-dir", c.data)
	if out, err := exec.CommandContext(ctx, c.path, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("holdfast dev %s: %w: %s", args[1], err, out)
	}
	return nil
}

// killFollower kills a follower and returns its index.
func (c cluster) killFollower(ctx context.Context) (int, error) {
	nodes, err := c.nodes(ctx)
	if err != nil {
		return 0, err
	}
	at := 0
	for nodes[at].isLeader {
		at++
	}
	return at, c.dev(ctx, "stop", nodeName(at), "--signal", "KILL")
}

// startUntilReady starts a stopped node and returns how long it took to report ready.
func (c cluster) startUntilReady(ctx context.Context, at int) (time.Duration, error) {
	name, start := nodeName(at), time.Now()
	if err := c.dev(ctx, "start", name); err != nil {
		return 0, err
	}
	err := c.eventually(ctx, func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.addrs(2)[at]+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", name, resp.Status)
		}
		return nil
	})
	return time.Since(start), err
}

// pause sleeps for d or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
