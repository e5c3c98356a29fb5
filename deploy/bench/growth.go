package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-lock/holdfast/internal/bench"
	"github.com/holdfast-lock/holdfast/internal/bench/chart"
)

// curve records holdfast's performance as one parameter grows.
type curve struct {
	Machine string  `json:"machine"`
	Of      string  `json:"of"`
	Steps   []*step `json:"steps"`
}

type step struct {
	N int `json:"n"`
	bench.Latency
	PerS   float64 `json:"pairs_per_s"`
	NodeMB float64 `json:"largest_node_mb"` // resident memory
}

func growth(ctx context.Context, args []string, out, progress io.Writer) (err error) {
	var s setup
	flags := flag.NewFlagSet("growth", flag.ContinueOnError)
	s.flags(flags)
	duration := flags.Duration("duration", 3*time.Second, "duration of the measurement at each step")
	maxHeld := flags.Int("held", 1_000_000, "maximum number of held locks")
	results := flags.String("results", filepath.Join("bin", "growth"), "output directory for the JSON data and SVG charts")
	if err := s.parse(flags, args); err != nil {
		return err
	}
	defer s.clean()
	if err := os.MkdirAll(*results, 0o755); err != nil {
		return err
	}
	c, err := startCluster(ctx, &s, *maxHeld)
	if err != nil {
		return err
	}
	defer c.stop()
	measureStep := func(to *curve, n, workers int) error {
		r, err := c.measure(ctx, bench.Config{Workers: workers, Duration: *duration, Warmup: *duration / 6})
		if err != nil {
			return err
		}
		nodes, err := c.nodes(ctx)
		if err != nil {
			return err
		}
		one := &step{N: n, Latency: r.Latency, PerS: r.PerS}
		for _, n := range nodes {
			one.NodeMB = max(one.NodeMB, n.resident/1e6)
		}
		to.Steps = append(to.Steps, one)
		fmt.Fprintf(progress, "%7d %s: %.0f lock+unlock/s, p99 %.2f ms\n", n, to.Of, r.PerS, r.P99)
		return nil
	}

	clients := &curve{machine(), "clients", nil}
	for n := 1; n <= 512; n *= 2 {
		if err := measureStep(clients, n, n); err != nil {
			return err
		}
	}
	locks := &curve{machine(), "held locks", nil}
	held := 0
	for _, n := range []int{10, 1000, 100_000, 1_000_000} {
		if n > *maxHeld {
			break
		}
		if err := c.fill(ctx, n-held); err != nil {
			return err
		}
		held = n
		if err := errors.Join(measureStep(locks, n, 64), c.checkHeld(ctx, n)); err != nil {
			return err
		}
	}
	return errors.Join(
		clients.write(out, *results, "growth-clients", "Concurrent clients, one key each"),
		locks.write(out, *results, "growth-held", "Held locks, with 64 active clients"))
}

// write prints the curve as a table and saves it in dir as JSON and SVG.
func (c *curve) write(out io.Writer, dir, name, title string) error {
	raw, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	table := [][]string{{c.Of, "lock+unlock/s", "lock p50", "p99", "largest node"}}
	rate, p50, p99 := chart.Line{Name: "locks/s"}, chart.Line{Name: "p50"}, chart.Line{Name: "p99"}
	plot := chart.Chart{Title: title, Subtitle: c.Machine, XLabel: c.Of, XLog: true}
	for _, s := range c.Steps {
		table = append(table, []string{fmt.Sprint(s.N), fmt.Sprintf("%.0f", s.PerS), fmt.Sprintf("%.2f ms", s.P50), fmt.Sprintf("%.2f ms", s.P99), fmt.Sprintf("%.0f MB", s.NodeMB)})
		plot.X = append(plot.X, float64(s.N))
		rate.Y, p50.Y, p99.Y = append(rate.Y, s.PerS), append(p50.Y, s.P50), append(p99.Y, s.P99)
	}
	plot.Panels = []chart.Panel{
		{Title: "lock+unlock per second", Lines: []chart.Line{rate}},
		{Title: "acquire latency, ms", Log: true, Lines: []chart.Line{p50, p99}},
	}
	markdown(out, table)
	fmt.Fprintln(out)
	file, err := os.Create(filepath.Join(dir, name+".svg"))
	if err != nil {
		return err
	}
	return errors.Join(plot.WriteSVG(file), file.Close(), os.WriteFile(filepath.Join(dir, name+".json"), append(raw, '\n'), 0o644))
}
