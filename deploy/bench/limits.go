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
	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// trial is one call of limits: what a cluster costs while it has much on its hands.
type trial struct {
	setup
	duration time.Duration
	scale    int // divides what the aims are about
	progress io.Writer
	table    [][]string
}

func limits(ctx context.Context, args []string, out, progress io.Writer) error {
	t := trial{progress: progress, table: [][]string{{"what", "measured", "aim"}}}
	flags := flag.NewFlagSet("limits", flag.ContinueOnError)
	t.setup.flags(flags)
	flags.DurationVar(&t.duration, "duration", 10*time.Second, "how long to look at each")
	flags.IntVar(&t.scale, "scale", 1, "do it with that many times fewer locks, acquires and sessions")
	only := flags.String("only", "", "run only the parts whose name starts with this: renewed, idle, waiting, flooded, held, recovery-wal, recovery-bolt, lagging")
	if err := t.parse(flags, args); err != nil {
		return err
	}
	if t.scale < 1 || t.duration <= 0 {
		return fmt.Errorf("-scale and -duration have to be more than 0")
	}
	defer t.clean()
	dir := t.dir
	for _, part := range []struct {
		name  string
		run   func(context.Context, cluster) error
		flags []string // of the nodes
	}{
		{"renewed", t.renewed, nil}, {"idle", t.idle, nil}, {"waiting", t.waiting, nil}, {"flooded", t.flooded, nil}, {"held", t.held, nil},
		{"recovery-wal", t.recovered("wal"), []string{"--log-store", "wal"}},
		{"recovery-bolt", t.recovered("bolt"), []string{"--log-store", "bolt"}},
		{"lagging", t.lagging, nil},
	} {
		if !strings.HasPrefix(part.name, *only) {
			continue
		}
		// Each with a new cluster: memory once used is not given back at once.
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

func (t *trial) add(aim, what, format string, args ...any) {
	t.table = append(t.table, []string{what, fmt.Sprintf(format, args...), aim})
	fmt.Fprintf(t.progress, "%s: %s\n", what, fmt.Sprintf(format, args...))
}

// busy is the share of a core that the busiest node uses.
func (t *trial) busy(ctx context.Context, c cluster) (float64, error) {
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
	most := 0.0
	for i := range after {
		most = max(most, (after[i].cpu-before[i].cpu)/time.Since(start).Seconds())
	}
	return 100 * most, nil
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
	share, err := t.busy(ctx, c)
	t.add("under 5 %", fmt.Sprintf("%d locks renewed, nothing else: busiest node", n), "%.1f %% of a core", share)
	return err
}

func (t *trial) idle(ctx context.Context, c cluster) error {
	before, err := c.leader(ctx)
	if err != nil {
		return err
	}
	calm, err := t.busy(ctx, c)
	if err != nil {
		return err
	}
	n := max(10_000/t.scale, 1)
	closeAll, err := bench.Idle(ctx, n, func(ctx context.Context) (*client.Client, error) { return c.open(ctx, client.WithSessions(1)) })
	if err != nil {
		return err
	}
	defer closeAll()
	// What it took to open them is not what they cost: its garbage is collected and given back in the first seconds.
	if err := pause(ctx, t.duration); err != nil {
		return err
	}
	share, err := t.busy(ctx, c)
	if err != nil {
		return err
	}
	after, err := c.leader(ctx)
	t.add("under 8 KB", fmt.Sprintf("%d idle sessions: leader's memory for each", n), "%.1f KB", (after.resident-before.resident)/float64(n)/1000)
	t.add("none to be seen", fmt.Sprintf("%d idle sessions: busiest node", n), "%.1f %% of a core, %.1f %% without them", share, calm)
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
	// To collect garbage with a goroutine for each of them holds up this process's requests for 30 ms, and their
	// timeouts would be late by that.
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
	w.Late() // not what was late while they all came at once
	if err := pause(ctx, t.duration); err != nil {
		return err
	}
	late := w.Late()
	if late.Errors > 0 {
		return fmt.Errorf("%d of the waiting acquires failed", late.Errors)
	}
	t.add("under 1 KB", fmt.Sprintf("%d waiting acquires: leader's memory for each", n), "%.2f KB", (after.resident-before.resident)/float64(n)/1000)
	t.add("under 20 ms", fmt.Sprintf("%d timeouts among them: p99 late by", late.Timeouts), "%.1f ms", late.TimeoutsP99)
	t.add("under 20 ms", fmt.Sprintf("%d grants after a lease: p99 late by", late.Grants), "%.1f ms", late.GrantsP99)
	return nil
}

func (c cluster) queued(ctx context.Context, want int) error {
	most := 0.0
	for _, addr := range c.addrs(2) {
		values, err := metrics(ctx, addr)
		if err != nil {
			return err
		}
		most = max(most, values["holdfast_waiters"])
	}
	if int(most) < want {
		return fmt.Errorf("%.0f acquires wait, not yet %d", most, want)
	}
	return nil
}

// turns is how often each of two clusters is measured.
const turns = 5

// inTurns returns the median throughput of each cluster. What else the machine does meets them alike.
func (t *trial) inTurns(ctx context.Context, a, b cluster) (ofA, ofB float64, err error) {
	var perS [2][]float64
	for range turns {
		for i, c := range []cluster{a, b} {
			r, err := c.measure(ctx, bench.Config{Workers: 64, Warmup: t.duration / 50, Duration: t.duration / turns})
			if err != nil {
				return 0, 0, err
			}
			perS[i] = append(perS[i], r.PerS)
		}
	}
	return median(perS[0]), median(perS[1]), nil
}

func (t *trial) held(ctx context.Context, c cluster) error {
	beside := t.setup
	beside.dir, beside.port = filepath.Join(t.dir, "empty"), t.port+30
	other, err := startCluster(ctx, &beside, 0)
	if err != nil {
		return err
	}
	defer other.stop()
	n := max(1_000_000/t.scale, 1)
	if err := c.fill(ctx, n); err != nil {
		return err
	}
	full, empty, err := t.inTurns(ctx, c, other)
	if err != nil {
		return err
	}
	if err := c.holds(ctx, n); err != nil {
		return err
	}
	nodes, err := c.nodes(ctx)
	if err != nil {
		return err
	}
	most := 0.0
	for _, one := range nodes {
		most = max(most, one.resident)
	}
	what := fmt.Sprintf("%d locks held", n)
	t.add("under 250 MB", what+": largest node", "%.0f MB", most/1e6)
	t.add("within 20 %", what+": throughput", "%.0f/s, %.0f/s without them", full, empty)
	down, err := c.killFollower(ctx)
	if err != nil {
		return err
	}
	took, err := c.startUntilReady(ctx, down)
	t.add("under 5 s", what+": a killed follower ready again after", "%.1f s", took.Seconds())
	return err
}

// dev runs a subcommand of "holdfast dev" on the cluster.
func (c cluster) dev(ctx context.Context, args ...string) error {
	args = append(append([]string{"dev"}, args...), "--base-port", strconv.Itoa(c.port), "--data-dir", c.data)
	if out, err := exec.CommandContext(ctx, c.holdfast.path, args...).CombinedOutput(); err != nil {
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
	for nodes[at].leads {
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

// pause lets d pass, unless ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
