package main

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"runtime"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// cluster is a holdfast to be looked at from inside.
type cluster struct {
	*running
	*holdfast
}

func (c cluster) stop() { c.running.stop() }

// startCluster starts three nodes that may hold this many locks, and take any number
// of sessions from here.
func startCluster(ctx context.Context, s *setup, held int, flags ...string) (cluster, error) {
	e := s.holdfast(append(flags, "--max-grants", strconv.Itoa(held+10_000), "--max-sessions-per-address", "0")...)
	r, err := launch(ctx, e, s.dir, s.port, 512)
	if err != nil {
		return cluster{}, err
	}
	return cluster{r, e.system.(*holdfast)}, nil
}

// fill takes n more locks and leaves them to their leases of 255 s. This process forgets them: otherwise
// its own collections of garbage would be measured as the cluster's slowness.
func (c cluster) fill(ctx context.Context, n int) error {
	defer runtime.GC()
	cl, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	_, err = bench.Hold(ctx, cl, n, false)
	return err
}

// measure runs the benchmark. A request that fails makes its figures worthless.
func (c cluster) measure(ctx context.Context, cfg bench.Config) (*bench.Result, error) {
	r := bench.Run(ctx, c.locker, cfg)
	if r.Errors > 0 {
		return nil, fmt.Errorf("%d requests failed: %v", r.Errors, r.Kinds)
	}
	return r, ctx.Err()
}

// holds fails if the leader has fewer than n locks.
func (c cluster) holds(ctx context.Context, n int) error {
	leader, err := c.leader(ctx)
	if err == nil && leader.grants < n {
		return fmt.Errorf("of %d locks only %d are still held, as leases have run out: choose a shorter -duration", n, leader.grants)
	}
	return err
}

// node is what a node says of itself.
type node struct {
	addr     string // for clients
	leads    bool
	grants   int
	resident float64 // bytes
	cpu      float64 // seconds used
}

func (c cluster) nodes(ctx context.Context) (all []node, err error) {
	for i, addr := range c.addrs(2) {
		values, err := metrics(ctx, addr)
		if err != nil {
			return nil, err
		}
		all = append(all, node{c.addrs(0)[i], values["holdfast_leader"] == 1, int(values["holdfast_grants"]), values["process_resident_memory_bytes"], values["process_cpu_seconds_total"]})
	}
	return all, nil
}

func (c cluster) leader(ctx context.Context) (node, error) {
	all, err := c.nodes(ctx)
	if err != nil {
		return node{}, err
	}
	for _, n := range all {
		if n.leads {
			return n, nil
		}
	}
	return node{}, fmt.Errorf("no node leads")
}

// metrics reads those without labels.
func metrics(ctx context.Context, addr string) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", addr, resp.Status)
	}
	values := map[string]float64{}
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if name, text, ok := strings.Cut(lines.Text(), " "); ok && name != "#" {
			if v, err := strconv.ParseFloat(text, 64); err == nil {
				values[name] = v
			}
		}
	}
	return values, lines.Err()
}
