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

// work is a row of the comparison. The aims are ratios to other systems.
type work struct {
	name    string
	workers int
	keys    int
	aims    map[string]float64
}

var works = []work{
	{"1 client, own key", 1, 0, map[string]float64{"etcd": 3}},
	{"256 clients, own keys", 256, 0, map[string]float64{"etcd": 30, "Redis": 2}},
	{"64 clients, one key", 64, 1, map[string]float64{"etcd": 10, "ZooKeeper": 4}},
	{"16 keys, 32 clients each", 512, 16, map[string]float64{"etcd": 20}},
}

// peak is the row whose half is the load at which waiting times are measured.
const peak = 1

// comparison is one call of compare.
type comparison struct {
	rounds   int
	duration time.Duration
	warmup   time.Duration
	systems  []*running // holdfast is the first
	progress io.Writer

	half, p99 float64 // see waits: locks a second, milliseconds
}

func compare(ctx context.Context, args []string, out, progress io.Writer) error {
	c := comparison{progress: progress}
	var s setup
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	s.flags(flags)
	etcdPath := flags.String("etcd", "etcd", "program of etcd; \"build\" for the version that go.mod names, \"\" for none")
	zkPath := flags.String("zookeeper", "/usr/share/zookeeper/bin/zkServer.sh", "zkServer.sh of ZooKeeper; \"\" for none")
	redisPath := flags.String("redis", "redis-server", "program of Redis; \"\" for none")
	flags.IntVar(&c.rounds, "rounds", 5, "how often to do each work with each system; the medians are shown")
	flags.DurationVar(&c.duration, "duration", 3*time.Second, "how long to measure each time")
	flags.DurationVar(&c.warmup, "warmup", 500*time.Millisecond, "how long to run before that")
	if err := s.parse(flags, args); err != nil {
		return err
	}
	if c.rounds < 1 || c.duration <= 0 {
		return fmt.Errorf("-rounds and -duration have to be more than 0")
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
		{name: "Redis", path: *redisPath, version: []string{"--version"}, system: &single{path: *redisPath}},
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
			fmt.Fprintf(progress, "%s is left out: %v\n", e.name, err)
			continue
		}
		fmt.Fprintf(progress, "starting %s\n", e.name)
		r, err := launch(ctx, e, s.dir, s.port+30*i, 512)
		if err != nil {
			return err
		}
		if c.systems = append(c.systems, r); i == 0 {
			if err := c.waits(ctx, r); err != nil {
				return err
			}
		}
	}
	return c.run(ctx, out)
}

// run does each work with each system in turn, round after round, so that what else the
// machine does meets all of them.
func (c *comparison) run(ctx context.Context, out io.Writer) error {
	perS := make([][][]float64, len(works)) // by work and system
	for i := range perS {
		perS[i] = make([][]float64, len(c.systems))
	}
	for round := range c.rounds {
		for i, w := range works {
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
	fmt.Fprintf(out, "\nTo get a lock at half of the peak load (%.0f locks/s due, before the others were started): p99 %.2f ms; aim: under 5 ms.\n", c.half, c.p99)
	fmt.Fprintf(out, "\nMedians of %d rounds of %v, in lock+unlock per second. %s All servers and clients on it, three nodes of each\nbut Redis, every commit on disk but Redis's.\n", c.rounds, c.duration, machine())
	return ctx.Err()
}

// waits measures holdfast's peak load, and how long a lock takes at half of it. That is no ratio, so it is done
// before the others are started. What they do would count against holdfast alone, and so would their end: a virtual
// machine gives their memory back to its host, and its disk may stand still for 100 ms at a time meanwhile.
func (c *comparison) waits(ctx context.Context, alone *running) error {
	var perS, p99 []float64
	for round := range c.rounds {
		r, err := c.measure(ctx, alone, bench.Config{Workers: works[peak].workers})
		if err != nil {
			return fmt.Errorf("at the peak load: %w", err)
		}
		perS = append(perS, r.PerS)
		fmt.Fprintf(c.progress, "round %d of %d at the peak load: %.0f/s\n", round+1, c.rounds, r.PerS)
	}
	c.half = median(perS) / 2
	for round := range c.rounds {
		r, err := c.measure(ctx, alone, bench.Config{Workers: works[peak].workers, Rate: c.half})
		if err != nil {
			return fmt.Errorf("at half of the peak load: %w", err)
		}
		p99 = append(p99, r.P99)
		fmt.Fprintf(c.progress, "round %d of %d at half of the peak load: p50 %.2f ms, p99 %.2f ms, at most %.2f ms\n", round+1, c.rounds, r.P50, r.P99, r.Max)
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
		why := fmt.Sprintf("%d requests failed, such as: %d times %s", r.Errors, n, kind)
		if s == c.systems[0] {
			return nil, errors.New(why)
		}
		fmt.Fprintf(c.progress, "  (%s: %s)", s.name, why) // a busy machine's disk is enough for it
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

// print writes the table, in Markdown that can be read as it is.
func (c *comparison) print(out io.Writer, perS [][][]float64) {
	head := []string{"work"}
	for _, s := range c.systems {
		head = append(head, strings.TrimSpace(s.name+" "+s.release))
	}
	for _, s := range c.systems[1:] {
		head = append(head, "to "+s.name)
	}
	table := [][]string{append(head, "aim")}
	for i, w := range works {
		row := []string{w.name}
		var ratios, aims []string
		own := median(perS[i][0])
		for j, s := range c.systems {
			got := median(perS[i][j])
			if got == 0 {
				row, ratios = append(row, "-"), append(ratios, "-")
				continue
			}
			row, ratios = append(row, fmt.Sprintf("%.0f", got)), append(ratios, fmt.Sprintf("%.1f x", own/got))
			if aim := w.aims[s.name]; aim > 0 {
				word := "met"
				if own/got < aim {
					word = "missed"
				}
				aims = append(aims, fmt.Sprintf("%g x %s: %s", aim, s.name, word))
			}
		}
		table = append(table, append(append(row, ratios[1:]...), strings.Join(aims, ", ")))
	}
	markdown(out, table)
}
