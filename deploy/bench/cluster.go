package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/bench"
)

// cluster is a three-node cluster run by "holdfast dev", for growth and limits.
type cluster struct {
	*processes
	path   string // of the holdfast binary
	port   int
	data   string
	client *client.Client
	locker func(int) bench.Locker // all workers share client
}

// startCluster starts three nodes with capacity for held locks and no per-address session limit, and
// waits until they grant a lock.
func startCluster(ctx context.Context, s *setup, held int, flags ...string) (cluster, error) {
	p := &processes{dir: filepath.Join(s.dir, "holdfast")}
	c := cluster{processes: p, path: s.binary, port: s.port, data: filepath.Join(p.dir, "data")}
	if err := errors.Join(os.MkdirAll(p.dir, 0o755), checkPortFree(s.port)); err != nil {
		return cluster{}, err
	}
	argv := []string{c.path, "dev", "--base-port", strconv.Itoa(c.port), "--data-dir", c.data, "--",
		"--max-grants", strconv.Itoa(held + 10_000), "--max-sessions-per-address", "0"}
	if err := p.start("holdfast", append(argv, flags...)...); err != nil {
		return cluster{}, err
	}
	err := p.eventually(ctx, func(ctx context.Context) (err error) {
		if c.client, err = c.open(ctx); err != nil {
			return err
		}
		c.locker = bench.Holdfast(c.client)
		if err = lockOnce(ctx, c.locker(0), "first"); err != nil {
			c.client.Close()
		}
		return err
	})
	if err != nil {
		p.stop()
		return cluster{}, fmt.Errorf("holdfast: %w", err)
	}
	return c, nil
}

func (c cluster) stop() {
	c.client.Close()
	c.processes.stop()
}

// addrs returns one address per node: the client address for offset 0, the admin address for offset 2.
func (c cluster) addrs(offset int) (all []string) {
	for i := range members {
		all = append(all, fmt.Sprintf("127.0.0.1:%d", c.port+10*i+offset))
	}
	return all
}

func (c cluster) open(ctx context.Context, opts ...client.Option) (*client.Client, error) {
	return client.Open(ctx, c.addrs(0), opts...)
}

// fillLease outlasts every measurement, also on a slow machine.
const fillLease = time.Hour

// fill acquires n more locks and does not renew them. It then drops its references to
// them, because this process's garbage collection would otherwise be measured as cluster latency.
func (c cluster) fill(ctx context.Context, n int) error {
	defer runtime.GC()
	cl, err := c.open(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()

	prefix := "held/" + rand.Text()[:8]
	opts := []client.AcquireOption{client.WithLease(fillLease), client.WithoutRenewal(), client.WithWait(startTimeout), client.WithRetry()}
	for n > 0 && ctx.Err() == nil {
		tickets := make([]*client.Ticket, min(n, 4096))
		for i := range tickets {
			tickets[i] = cl.Submit(fmt.Sprintf("%s/%d", prefix, n), opts...)
			n--
		}
		for _, ticket := range tickets {
			if _, err := ticket.Result(); err != nil {
				return fmt.Errorf("fill the lock table: %w", err)
			}
		}
	}
	return ctx.Err()
}

// measure runs the benchmark. Any failed request invalidates the result.
func (c cluster) measure(ctx context.Context, cfg bench.Config) (*bench.Result, error) {
	r := bench.Run(ctx, c.locker, cfg)
	if r.Errors > 0 {
		return nil, fmt.Errorf("%d requests failed: %v", r.Errors, r.Kinds)
	}
	return r, ctx.Err()
}

// checkHeld returns an error if the leader has fewer than n locks.
func (c cluster) checkHeld(ctx context.Context, n int) error {
	leader, err := c.leader(ctx)
	if err == nil && leader.grants < n {
		return fmt.Errorf("only %d of %d locks are still held because leases expired: use a shorter -duration", leader.grants, n)
	}
	return err
}

// node is a node's state as reported by its metrics.
type node struct {
	addr     string // client address
	isLeader bool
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
		if n.isLeader {
			return n, nil
		}
	}
	return node{}, fmt.Errorf("the cluster has no leader")
}

// metrics scrapes a node and returns its samples by name. Only unlabeled metrics are used.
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
		return nil, fmt.Errorf("get metrics from %s: %s", addr, resp.Status)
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
