package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
)

// workload is one row of the comparison.
type workload struct {
	name    string
	workers int
	keys    int
	// targets are the throughput ratios that holdfast should reach, by system name. Redis has none: it
	// uses one unpipelined connection per worker, so its throughput is not comparable.
	targets map[string]float64
}

var workloads = []workload{
	{"1 client, own key", 1, 0, map[string]float64{"etcd": 3}},
	{"256 clients, own keys", 256, 0, map[string]float64{"etcd": 30}},
	{"64 clients, one key", 64, 1, map[string]float64{"etcd": 10, "ZooKeeper": 4}},
	{"16 keys, 32 clients each", 512, 16, map[string]float64{"etcd": 20}},
}

// peak is the index of the workload that defines peak throughput. Latency is measured at half of it.
const peak = 1

// comparison holds the state of one run of compare.
type comparison struct {
	rounds   int
	duration time.Duration
	warmup   time.Duration
	systems  []*running // holdfast comes first
	progress io.Writer

	half, p99 float64 // set by measureLatency: offered load in locks/s, latency in ms
}

func compare(ctx context.Context, args []string, out, progress io.Writer) error {
	c := comparison{progress: progress}
	var s setup
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	s.flags(flags)
	etcdPath := flags.String("etcd", "etcd", "path of the etcd binary; \"build\" builds the version in go.mod, \"\" skips etcd")
	zkPath := flags.String("zookeeper", "/usr/share/zookeeper/bin/zkServer.sh", "path of ZooKeeper's zkServer.sh; \"\" skips ZooKeeper")
	redisPath := flags.String("redis", "redis-server", "path of the redis-server binary; \"\" skips Redis")
	flags.IntVar(&c.rounds, "rounds", 5, "number of runs per workload and system; the median is reported")
	flags.DurationVar(&c.duration, "duration", 3*time.Second, "duration of each measurement")
	flags.DurationVar(&c.warmup, "warmup", 500*time.Millisecond, "warm-up time before each measurement")
	if err := s.parse(flags, args); err != nil {
		return err
	}
	if c.rounds < 1 || c.duration <= 0 {
		return fmt.Errorf("-rounds and -duration must be positive")
	}
	defer s.clean()
	if *etcdPath == "build" {
		path, err := s.buildEtcd(ctx)
		if err != nil {
			return err
		}
		*etcdPath = path
	}
	others := []entry{
		{name: "etcd", path: *etcdPath, version: []string{"--version"}, queues: true, system: &etcd{path: *etcdPath}},
		{name: "ZooKeeper", path: *zkPath, version: []string{"version"}, queues: true, system: &zookeeper{path: *zkPath}},
		{name: "Redis", path: *redisPath, version: []string{"--version"}, system: &redisServer{path: *redisPath}},
	}
	defer func() {
		for _, r := range c.systems {
			r.stop()
		}
	}()
	for i, e := range append([]entry{s.holdfast()}, others...) {
		if e.path == "" {
			continue
		}
		if _, err := exec.LookPath(e.path); err != nil {
			fmt.Fprintf(progress, "skipping %s: %v\n", e.name, err)
			continue
		}
		fmt.Fprintf(progress, "starting %s\n", e.name)
		r, err := launch(ctx, e, s.dir, s.port+30*i, 512)
		if err != nil {
			return err
		}
		if c.systems = append(c.systems, r); i == 0 {
			if err := c.measureLatency(ctx, r); err != nil {
				return err
			}
		}
	}
	return c.run(ctx, out)
}

// run measures every workload on every system. The systems are interleaved within each round, so that
// background load on the machine affects them equally.
func (c *comparison) run(ctx context.Context, out io.Writer) error {
	perS := make([][][]float64, len(workloads)) // indexed by workload, system and round
	for i := range perS {
		perS[i] = make([][]float64, len(c.systems))
	}
	for round := range c.rounds {
		for i, w := range workloads {
			fmt.Fprintf(c.progress, "round %d of %d: %-26s", round+1, c.rounds, w.name)
			for j, s := range c.systems {
				if w.keys > 0 && !s.queues {
					continue
				}
				r, err := c.measure(ctx, s, bench.Config{Workers: w.workers, Keys: w.keys})
				if err != nil {
					return fmt.Errorf("%s: %s: %w", w.name, s.name, err)
				}
				perS[i][j] = append(perS[i][j], r.PerS)
				fmt.Fprintf(c.progress, "  %s %.0f/s", s.name, r.PerS)
			}
			fmt.Fprintln(c.progress)
		}
	}
	c.print(out, perS)
	fmt.Fprintf(out, "\nAcquire latency at half of peak load (%.0f locks/s offered, holdfast running alone): p99 %.2f ms; target: under 5 ms.\n", c.half, c.p99)
	fmt.Fprintln(out, "\nClient connections differ between the systems, and the ratios include that difference:")
	for _, s := range c.systems {
		fmt.Fprintf(out, "- %s: %s\n", s.name, s.connections())
	}
	fmt.Fprintf(out, "\nFigures are lock+unlock pairs per second, the median of %d rounds of %v. %s\n"+
		"All servers and clients share this machine. Redis is one in-memory process; every other system has\n"+
		"three nodes and fsyncs each commit.\n", c.rounds, c.duration, machine())
	return ctx.Err()
}

// measureLatency measures holdfast's peak throughput, then its acquire latency at half of that load.
// The result is an absolute figure, so it is taken before the other systems start. Their activity would
// count against holdfast alone, and so would stopping them: while a virtual machine returns their
// memory to its host, its disk can stall for 100 ms at a time.
func (c *comparison) measureLatency(ctx context.Context, alone *running) error {
	var perS, p99 []float64
	for round := range c.rounds {
		r, err := c.measure(ctx, alone, bench.Config{Workers: workloads[peak].workers})
		if err != nil {
			return fmt.Errorf("at peak load: %w", err)
		}
		perS = append(perS, r.PerS)
		fmt.Fprintf(c.progress, "round %d of %d at peak load: %.0f/s\n", round+1, c.rounds, r.PerS)
	}
	c.half = median(perS) / 2
	for round := range c.rounds {
		r, err := c.measure(ctx, alone, bench.Config{Workers: workloads[peak].workers, Rate: c.half})
		if err != nil {
			return fmt.Errorf("at half of peak load: %w", err)
		}
		p99 = append(p99, r.P99)
		fmt.Fprintf(c.progress, "round %d of %d at half of peak load: p50 %.2f ms, p99 %.2f ms, max %.2f ms\n", round+1, c.rounds, r.P50, r.P99, r.Max)
	}
	c.p99 = median(p99)
	return nil
}

func (c *comparison) measure(ctx context.Context, s *running, cfg bench.Config) (*bench.Result, error) {
	cfg.Duration, cfg.Warmup = c.duration, c.warmup
	r := bench.Run(ctx, s.locker, cfg)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	for kind, n := range r.Kinds {
		why := fmt.Sprintf("%d requests failed, %d of them with: %s", r.Errors, n, kind)
		if s == c.systems[0] {
			return nil, errors.New(why)
		}
		fmt.Fprintf(c.progress, "  (%s: %s)", s.name, why) // not fatal: a busy disk is enough to cause this
		break
	}
	return r, nil
}

func median(all []float64) float64 {
	if len(all) == 0 {
		return 0
	}
	all = slices.Sorted(slices.Values(all))
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// print writes the results as an aligned Markdown table.
func (c *comparison) print(out io.Writer, perS [][][]float64) {
	head := []string{"workload"}
	for _, s := range c.systems {
		head = append(head, strings.TrimSpace(s.name+" "+s.release))
	}
	for _, s := range c.systems[1:] {
		head = append(head, "ratio to "+s.name)
	}
	table := [][]string{append(head, "target")}
	for i, w := range workloads {
		row := []string{w.name}
		var ratios, targets []string
		own := median(perS[i][0])
		for j, s := range c.systems {
			got := median(perS[i][j])
			if got == 0 {
				row, ratios = append(row, "-"), append(ratios, "-")
				continue
			}
			row, ratios = append(row, fmt.Sprintf("%.0f", got)), append(ratios, fmt.Sprintf("%.1f x", own/got))
			if target := w.targets[s.name]; target > 0 {
				verdict := "met"
				if own/got < target {
					verdict = "missed"
				}
				targets = append(targets, fmt.Sprintf("%g x %s: %s", target, s.name, verdict))
			}
		}
		table = append(table, append(append(row, ratios[1:]...), strings.Join(targets, ", ")))
	}
	markdown(out, table)
}
