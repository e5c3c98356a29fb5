package loadcmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/bench"
	"github.com/holdfast-lock/holdfast/wire"
)

// benchConfig holds the settings of "holdfast bench".
type benchConfig struct {
	bench.Config
	sessions  int
	perClient bool // one session per caller
	keys      string
	limit     int
	shared    bool
	rate      int
	held      int
	waiting   int
	idle      int
	plot      string
	dialer    *connect.Dialer
}

// benchResult holds a run's parameters and measurements.
type benchResult struct {
	Clients  int    `json:"clients"`
	Sessions int    `json:"sessions"`
	Keys     string `json:"keys"`
	Limit    int    `json:"limit,omitempty"` // above 1
	Shared   bool   `json:"shared,omitempty"`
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

// maxBenchSessions is the limit of client.WithSessions.
const maxBenchSessions = 16

// Limits that keep a slip of the finger from using up this machine's memory or time.
const (
	maxBenchCallers     = 100_000
	maxBenchConnections = 50_000
	maxBenchHeld        = 5_000_000
	maxBenchRate        = 10_000_000
)

func newBench(env *cli.Env) *cobra.Command {
	cfg := benchConfig{Config: bench.Config{Workers: 64, Duration: 10 * time.Second, Warmup: time.Second}, sessions: 2, keys: keysOwn, limit: 1}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure a running cluster's throughput and latency",
		Long: `Acquire and release locks through the Go client, and print the throughput
(lock+unlock per second) and the acquire latency. With --keys own there is no
contention. With --keys shared, every acquire is a handoff to the next waiter.
--limit makes each key a semaphore, and --shared takes read locks. With either,
all callers use one key unless --keys is given. The exit code is 1 if any request
fails.

The callers share --sessions pipelined connections, like the goroutines of one
process. With --session-per-client each has its own connection, like a fleet of
processes, which costs the cluster more per lock.

Without --rate the load is closed-loop: each caller acquires its next lock after
releasing the last one, which measures peak throughput. With --rate it is
open-loop: acquires are scheduled at fixed times and latency counts from the
scheduled time, so it includes stalls. Above 2,000 per second, acquires start in
batches up to 0.5 ms late, which also counts as latency. Scheduled acquires that
have not completed by the end are reported as unfinished. Many of them mean that
the rate is too high for the cluster or for --clients.

--held, --waiting and --idle-sessions add background load during the
measurement.`,
		Example: `  holdfast bench --clients 256
  holdfast bench --clients 256 --session-per-client
  holdfast bench --clients 256 --rate 20000 --plot bench.svg
  holdfast bench --clients 64 --limit 8
  holdfast bench --held 500000 -o json`,
		Args: cli.ExactArgs(),
	}
	cfg.dialer = connect.ClientFlags(env, cmd)
	t := env.Flags(cmd)
	t.Int(&cfg.Workers, "clients", "Concurrent callers, each holding one lock at a time")
	t.Int(&cfg.sessions, "sessions", "Connections shared by the callers, 1 to 16")
	t.Bool(&cfg.perClient, "session-per-client", "Give each caller its own connection, instead of sharing --sessions")
	t.String(&cfg.keys, "keys", "own|shared|int", "Keys to use: one per caller (own), one for all (shared), or this many shared by all")
	t.Int(&cfg.limit, "limit", "Most holders of each key at a time, 1 to 65535")
	t.Bool(&cfg.shared, "shared", "Take read locks, which many callers can hold at a time")
	t.Int(&cfg.rate, "rate", "Acquires to start per second, whether or not earlier ones have finished; 0 = as fast as possible")
	t.Duration(&cfg.Duration, "duration", "Duration of the measurement")
	t.Duration(&cfg.Warmup, "warmup", "Duration of the warm-up before the measurement")
	t.Int(&cfg.held, "held", "Background locks to hold; they are not renewed, so they last at most 255s")
	t.Int(&cfg.waiting, "waiting", "Background acquires to keep waiting; the delay of their replies is also measured")
	t.Int(&cfg.idle, "idle-sessions", "Idle background connections to keep open")
	t.String(&cfg.plot, "plot", "file", "Write an SVG chart of throughput and latency over time to this file")
	out := cli.OutputFlag(env, cmd, outputHDR)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if cfg.perClient && cmd.Flags().Changed("sessions") {
			return exit.Usagef("--sessions and --session-per-client exclude each other: callers either share connections or have their own")
		}
		if (cfg.limit > 1 || cfg.shared) && !cmd.Flags().Changed("keys") {
			cfg.keys = keysShared
		}
		return runBench(cmd.Context(), env, cfg, out)
	}
	return cmd
}

// check validates the flags and fills in the derived fields.
func (c *benchConfig) check() error {
	if c.Workers < 1 || c.Duration <= 0 {
		return exit.Usagef("--clients and --duration must be greater than 0")
	}
	if c.sessions < 1 || c.sessions > maxBenchSessions {
		return exit.Usagef("--sessions %d: use 1 to %d, or --session-per-client", c.sessions, maxBenchSessions)
	}
	if c.waiting > bench.MaxWaiting {
		return exit.Usagef("--waiting %d: one client can queue at most %d; run several bench processes", c.waiting, bench.MaxWaiting)
	}
	if c.limit < 1 || c.limit > wire.MaxLimit {
		return exit.Usagef("--limit %d: use 1 to %d, or --shared for no limit", c.limit, wire.MaxLimit)
	}
	if c.shared && c.limit > 1 {
		return exit.Usagef("--limit and --shared exclude each other: a read lock has no limit")
	}
	if c.perClient {
		c.sessions = c.Workers
	}
	if err := c.checkSize(cli.OpenFileLimit()); err != nil {
		return err
	}
	c.Rate = float64(c.rate)
	c.keys = strings.ToLower(c.keys)
	switch c.keys {
	case keysOwn:
	case keysShared:
		c.Keys = 1
	default:
		n, err := strconv.Atoi(c.keys)
		if err != nil || n < 1 {
			return exit.Usagef("--keys %s: use own, shared or a positive integer", c.keys)
		}
		c.Keys = n
	}
	return nil
}

// checkSize rejects a load that one process cannot generate.
func (c *benchConfig) checkSize(files uint64) error {
	connections := int(min(files, maxBenchConnections))
	switch {
	case c.Workers > maxBenchCallers:
		return exit.Usagef("--clients %d: use at most %d, or run bench on several machines", c.Workers, maxBenchCallers)
	case c.rate > maxBenchRate:
		return exit.Usagef("--rate %d: use at most %d, or 0 for as fast as possible", c.rate, maxBenchRate)
	case c.held > maxBenchHeld:
		return exit.Usagef("--held %d: use at most %d, or run bench on several machines", c.held, maxBenchHeld)
	case c.idle > connections-c.sessions:
		return exit.Usagef("--session-per-client and --idle-sessions may open at most %d connections together, and no more than ulimit -n allows (%d)",
			maxBenchConnections, files)
	}
	return nil
}

// kind returns the acquire option for --limit or --shared, and its description for the output. An
// exclusive lock has neither.
func (c *benchConfig) kind() (opts []client.AcquireOption, suffix string) {
	switch {
	case c.shared:
		return []client.AcquireOption{client.WithShared()}, ", read locks"
	case c.limit > 1:
		return []client.AcquireOption{client.WithLimit(c.limit)}, fmt.Sprint(", limit ", c.limit)
	}
	return nil, ""
}

// connectCallers opens the callers' clients: one for all of them, or one each.
func connectCallers(ctx context.Context, c *benchConfig) (locker func(int) bench.Locker, closeAll func(), err error) {
	n := 1
	if c.perClient {
		n = c.Workers
	}
	clients, closeAll, err := bench.Connect(ctx, n, func(ctx context.Context) (*client.Client, error) {
		return c.dialer.Dial(ctx, client.WithSessions(c.sessions/n))
	})
	opts, _ := c.kind()
	return func(i int) bench.Locker { return bench.Holdfast(clients[i%n], opts...)(i) }, closeAll, err
}

func runBench(ctx context.Context, env *cli.Env, cfg benchConfig, out *cli.Output) error {
	if err := cfg.check(); err != nil {
		return err
	}
	// Open the file now, so that a bad path fails before the run.
	var plot *resultFile
	if cfg.plot != "" {
		var err error
		if plot, err = newResultFile(cfg.plot); err != nil {
			return exit.Usagef("--plot: %v", err)
		}
		defer plot.discard()
	}
	ctx, stop := cli.Interruptible(ctx)
	defer stop()
	result, err := measure(ctx, env, cfg)
	if err != nil {
		return cmp.Or(cli.Interrupted(ctx), err)
	}
	_, kind := cfg.kind()
	if plot != nil {
		title := fmt.Sprintf("holdfast bench: %d clients, keys %s%s", cfg.Workers, cfg.keys, kind)
		if cfg.rate > 0 {
			title += fmt.Sprintf(", target %d locks/s", cfg.rate)
		}
		err := result.WritePlot(plot, title)
		if err == nil {
			err = plot.finish()
		}
		if err != nil {
			return exit.Errorf(exit.Failed, "--plot: %v", err)
		}
	}
	if out.Format == outputHDR {
		err = result.WriteHDR(env.Out)
	} else {
		err = out.Print(result, benchLines(result, kind)...)
	}
	if err != nil {
		return err
	}
	for kind, n := range result.Kinds {
		env.Warnf("%d times: %s", n, kind)
	}
	if result.Errors > 0 {
		return exit.Errorf(exit.NotHeld, "%d requests failed", result.Errors)
	}
	return nil
}

// measure adds the background load, runs the benchmark, and removes the load.
func measure(ctx context.Context, env *cli.Env, cfg benchConfig) (benchResult, error) {
	result := benchResult{
		Clients: cfg.Workers, Sessions: cfg.sessions, Keys: cfg.keys, Rate: cfg.rate,
		Held: cfg.held, Idle: cfg.idle, Waiting: cfg.waiting, Shared: cfg.shared,
	}
	if cfg.limit > 1 {
		result.Limit = cfg.limit
	}
	report, erase := benchProgress(env)
	defer erase()
	report("connecting")
	locker, closeCallers, err := connectCallers(ctx, &cfg)
	if err != nil {
		return result, err
	}
	defer closeCallers()
	// The background load uses its own client, so that it does not slow down the measured one.
	background, err := cfg.dialer.Dial(ctx, client.WithSessions(bench.SessionsFor(cfg.waiting)))
	if err != nil {
		return result, err
	}
	defer background.Close()
	if cfg.idle > 0 {
		report("opening %d sessions", cfg.idle)
		closeAll, err := bench.Idle(ctx, cfg.idle, func(ctx context.Context) (*client.Client, error) {
			return cfg.dialer.Dial(ctx, client.WithSessions(1))
		})
		if err != nil {
			return result, err
		}
		defer closeAll()
	}
	report("acquiring %d locks", cfg.held)
	held, err := bench.Hold(ctx, background, cfg.held, false)
	defer func() {
		report("releasing")
		held.Release(context.WithoutCancel(ctx))
	}()
	if err != nil {
		return result, err
	}
	var waiting *bench.Waiting
	if cfg.waiting > 0 {
		waiting = bench.Wait(ctx, background, cfg.waiting, bench.Usual)
		defer waiting.Stop()
	}
	cfg.Progress = func(p bench.Point) {
		report("%.0f s of %v: %.0f lock+unlock/s, p99 %.2f ms", p.At, cfg.Duration, p.PerS, p.P99)
	}
	result.Result = bench.Run(ctx, locker, cfg.Config)
	if waiting != nil {
		late := waiting.Late()
		result.Late = &late
	}
	if err := held.Check(); err != nil {
		return result, exit.Errorf(exit.NotHeld, "%v", err)
	}
	return result, nil
}

// benchProgress returns functions that show and erase a progress line. They do nothing unless stderr is
// a terminal.
func benchProgress(env *cli.Env) (report func(format string, args ...any), erase func()) {
	if env.Terminal(env.RawErr) == nil {
		return func(string, ...any) {}, func() {}
	}
	const wipe = "\r\x1b[K"
	return func(format string, args ...any) { fmt.Fprintf(env.RawErr, wipe+format, args...) }, func() { fmt.Fprint(env.RawErr, wipe) }
}

func benchLines(r benchResult, kind string) []string {
	ms := func(latency float64) string { return fmt.Sprintf("%.2f ms", latency) }
	t := table.New("CLIENTS", "KEYS", "SECONDS", "LOCK+UNLOCK/S", "LOCK P50", "P99", "P99.9", "MAX", "ERRORS")
	t.Add(r.Clients, r.Keys+kind, fmt.Sprintf("%.1f", r.Seconds), fmt.Sprintf("%.0f", r.PerS), ms(r.P50), ms(r.P99), ms(r.P999), ms(r.Max), r.Errors)
	lines := t.Lines(0)
	if r.Unfinished > 0 {
		lines = append(lines, fmt.Sprintf("unfinished: %d scheduled acquires", r.Unfinished))
	}
	if l := r.Late; l != nil {
		lines = append(lines, fmt.Sprintf("waiting acquires: %d timeouts, p99 %.2f ms late; %d grants after lease expiry, p99 %.2f ms late; %d errors",
			l.Timeouts, l.TimeoutsP99, l.Grants, l.GrantsP99, l.Errors))
	}
	return lines
}
