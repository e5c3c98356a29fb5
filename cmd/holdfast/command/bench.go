package command

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/bench"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// benchConfig is one call of "holdfast bench".
type benchConfig struct {
	bench.Config
	sessions  int
	keys      string
	rate      int
	held      int
	waiting   int
	idle      int
	plot      string
	endpoints []string
}

// benchResult is what a run measured, and how.
type benchResult struct {
	Clients  int    `json:"clients"`
	Sessions int    `json:"sessions"`
	Keys     string `json:"keys"`
	Rate     int    `json:"rate,omitempty"`
	Held     int    `json:"held,omitempty"`
	Idle     int    `json:"idle_sessions,omitempty"`
	Waiting  int    `json:"waiting,omitempty"`
	*bench.Result
	Late *bench.Lateness `json:"waiting_late,omitempty"`
}

const (
	keysOwn    = "own"
	keysShared = "shared"
	outputHDR  = "hdr"
)

func (a *app) newBench() *cobra.Command {
	cfg := benchConfig{Config: bench.Config{Workers: 64, Duration: 10 * time.Second, Warmup: time.Second}, sessions: 2, keys: keysOwn}
	cmd := &cobra.Command{
		Use:     "bench",
		GroupID: "cluster",
		Short:   "Measure a running cluster: locks per second, and how long one takes",
		Long: `Take and give back locks through the client library, and print lock+unlock per second
and how long the lock took. With own keys nobody waits for anybody; with a shared key
every lock is a hand-over to the next in the queue. Any error makes the exit code 1.

Without --rate each caller takes its next lock when it has given back the last: that finds
the most that the cluster can do. With --rate locks are due at fixed times whatever
the cluster does, and each counts from when it was due: that shows how long users wait at
that load, stalls included. Above 2,000 a second they are begun in bunches, up to 0.5 ms
late, and that counts too. Locks that were due and not had by the end are counted as
unfinished; many of them mean that the rate is too high for the cluster or for --clients.

--held, --waiting and --idle-sessions burden the cluster while it is measured.`,
		Example: `  holdfast bench --clients 256
  holdfast bench --clients 256 --rate 20000 --plot bench.svg
  holdfast bench --held 500000 -o json`,
		Args: exactArgs(),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	t := settings.NewLocal()
	t.Int(&cfg.Workers, "clients", "Callers at once, each with one lock at a time")
	t.Int(&cfg.sessions, "sessions", "Connections that the callers share, 1 to 16")
	t.String(&cfg.keys, "keys", "own|shared|int", "Whether each caller has its own key, all share one, or all share that many")
	t.Int(&cfg.rate, "rate", "Locks to begin each second, whether or not earlier ones are done; 0 = as many as the callers can")
	t.Duration(&cfg.Duration, "duration", "How long to measure")
	t.Duration(&cfg.Warmup, "warmup", "How long to run before that")
	t.Int(&cfg.held, "held", "Further locks that are held meanwhile; not renewed, so for 255 s at most")
	t.Int(&cfg.waiting, "waiting", "Further acquires that wait in queues meanwhile; how late they are answered is measured too")
	t.Int(&cfg.idle, "idle-sessions", "Further connections that do nothing meanwhile")
	t.String(&cfg.plot, "plot", "file", "Write throughput and times over the run as a picture, in SVG")
	a.bind(cmd, t)
	out := a.outputFlag(cmd, outputHDR)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		cfg.endpoints = *endpoints
		return a.bench(cmd.Context(), cfg, *out)
	}
	return cmd
}

// check fills in what follows from the flags.
func (c *benchConfig) check() error {
	if c.Workers < 1 || c.Duration <= 0 {
		return usagef("--clients and --duration have to be more than 0")
	}
	if c.waiting > bench.MaxWaiting {
		return usagef("--waiting %d: one client can queue %d at most; run several of these commands", c.waiting, bench.MaxWaiting)
	}
	c.Rate = float64(c.rate)
	switch c.keys {
	case keysOwn:
	case keysShared:
		c.Keys = 1
	default:
		n, err := strconv.Atoi(c.keys)
		if err != nil || n < 1 {
			return usagef("--keys %s: use own, shared or a whole number of 1 or more", c.keys)
		}
		c.Keys = n
	}
	return nil
}

func (a *app) bench(ctx context.Context, cfg benchConfig, output string) error {
	if err := cfg.check(); err != nil {
		return err
	}
	// Not to find out at the end that there is no place for it.
	var plot *resultFile
	if cfg.plot != "" {
		var err error
		if plot, err = newResultFile(cfg.plot); err != nil {
			return usagef("--plot: %v", err)
		}
		defer plot.drop()
	}
	ctx, stop := interruptible(ctx)
	defer stop()
	result, err := a.measure(ctx, cfg)
	if err != nil {
		return cmp.Or(interrupted(ctx), err)
	}
	if plot != nil {
		title := fmt.Sprintf("holdfast bench: %d clients, keys %s", cfg.Workers, cfg.keys)
		if cfg.rate > 0 {
			title += fmt.Sprintf(", %d locks/s due", cfg.rate)
		}
		err := result.WritePlot(plot, title)
		if err == nil {
			err = plot.finish()
		}
		if err != nil {
			return failf(ExitFailed, "--plot: %v", err)
		}
	}
	if output == outputHDR {
		err = result.WriteHDR(a.Out)
	} else {
		err = a.print(output, result, func() error { return a.benchTable(result) })
	}
	if err != nil {
		return err
	}
	for kind, n := range result.Kinds {
		fmt.Fprintf(a.Err, "holdfast: %d times: %s\n", n, kind)
	}
	if result.Errors > 0 {
		return failf(ExitNotHeld, "%d requests failed", result.Errors)
	}
	return nil
}

// measure burdens the cluster, measures it, and takes the burden away.
func (a *app) measure(ctx context.Context, cfg benchConfig) (benchResult, error) {
	result := benchResult{
		Clients: cfg.Workers, Sessions: cfg.sessions, Keys: cfg.keys, Rate: cfg.rate,
		Held: cfg.held, Idle: cfg.idle, Waiting: cfg.waiting,
	}
	say, clean := a.benchProgress()
	defer clean()
	cl, err := dial(ctx, cfg.endpoints, client.WithSessions(cfg.sessions))
	if err != nil {
		return result, err
	}
	defer cl.Close()
	// The burden has a client of its own, not to slow down the one that measures.
	other, err := dial(ctx, cfg.endpoints, client.WithSessions(bench.SessionsFor(cfg.waiting)))
	if err != nil {
		return result, err
	}
	defer other.Close()
	if cfg.idle > 0 {
		say("opening %d sessions", cfg.idle)
		closeAll, err := bench.Idle(ctx, cfg.idle, func(ctx context.Context) (*client.Client, error) {
			return dial(ctx, cfg.endpoints, client.WithSessions(1))
		})
		if err != nil {
			return result, err
		}
		defer closeAll()
	}
	say("taking %d locks", cfg.held)
	held, err := bench.Hold(ctx, other, cfg.held, false)
	defer func() {
		say("releasing")
		held.Release(context.WithoutCancel(ctx))
	}()
	if err != nil {
		return result, err
	}
	var waiting *bench.Waiting
	if cfg.waiting > 0 {
		waiting = bench.Wait(ctx, other, cfg.waiting, bench.Usual)
		defer waiting.Stop()
	}
	cfg.Progress = func(p bench.Point) {
		say("%.0f s of %v: %.0f lock+unlock/s, p99 %.2f ms", p.At, cfg.Duration, p.PerS, p.P99)
	}
	result.Result = bench.Run(ctx, bench.Holdfast(cl), cfg.Config)
	if waiting != nil {
		late := waiting.Late()
		result.Late = &late
	}
	if err := held.Check(); err != nil {
		return result, failf(ExitNotHeld, "%v", err)
	}
	return result, nil
}

// benchProgress returns what shows how far it is, in one line of a terminal if there
// is one, and what wipes that line away.
func (a *app) benchProgress() (say func(format string, args ...any), clean func()) {
	if a.terminalOf(a.Err) == nil {
		return func(string, ...any) {}, func() {}
	}
	const wipe = "\r\x1b[K"
	return func(format string, args ...any) { fmt.Fprintf(a.Err, wipe+format, args...) }, func() { fmt.Fprint(a.Err, wipe) }
}

func (a *app) benchTable(r benchResult) error {
	w := tabwriter.NewWriter(a.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLIENTS\tKEYS\tSECONDS\tLOCK+UNLOCK/S\tLOCK P50\tP99\tP99.9\tMAX\tERRORS")
	fmt.Fprintf(w, "%d\t%s\t%.1f\t%.0f\t%.2f ms\t%.2f ms\t%.2f ms\t%.2f ms\t%d\n",
		r.Clients, r.Keys, r.Seconds, r.PerS, r.P50, r.P99, r.P999, r.Max, r.Errors)
	if err := w.Flush(); err != nil {
		return err
	}
	if r.Unfinished > 0 {
		fmt.Fprintf(a.Out, "unfinished: %d of the locks that were due\n", r.Unfinished)
	}
	if l := r.Late; l != nil {
		fmt.Fprintf(a.Out, "waiting acquires: %d timeouts, p99 %.2f ms late; %d grants after a lease had ended, p99 %.2f ms late; %d errors\n",
			l.Timeouts, l.TimeoutsP99, l.Grants, l.GrantsP99, l.Errors)
	}
	return nil
}
