package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/clientconf"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// lockConfig holds the arguments of "holdfast lock".
type lockConfig struct {
	*lockRequest
	argv      []string
	dialer    *connect.Dialer
	dialFlags []string // see connectionFlags
	atLeast   time.Duration
	atMost    time.Duration
	once      time.Duration
	killAfter time.Duration
	killMode  string

	leaveRunning bool

	calledAt time.Duration // a reading of now, from the start of the process
	results  jobs.Reporter

	// Tests replace these.
	now      func() time.Duration // the client's clock
	open     func(context.Context, *cli.Env, *lockConfig) (locker, error)
	watchdog []string // its command line
}

func newLock(env *cli.Env) *cobra.Command {
	return lockCommand(env, &lockConfig{open: openClient, watchdog: watchdogCommand()})
}

// lockCommand returns "holdfast lock", which parses its arguments into cfg.
func lockCommand(env *cli.Env, cfg *lockConfig) *cobra.Command {
	cfg.now = clienthook.Now
	cfg.calledAt = cfg.now()
	cfg.killAfter = 10 * time.Second
	cfg.killMode = string(supervise.KillAuto)
	cmd := &cobra.Command{
		Use:   "lock KEY [KEY...] [flags] -- COMMAND ARG...",
		Short: "Run a command while holding a lock",
		Long:  lockHelp,
		Example: `  holdfast lock nightly-report -- ./report.sh
  holdfast lock digest --once 10m --at-most 15m -- ./digest.sh
  holdfast lock gpus --limit 4 --wait 1h -- sh -c './train --gpu $HOLDFAST_SLOT'
  holdfast lock db/primary --value 10.0.0.5:5432 -- ./primary.sh
  holdfast lock mail --wait 24h -- ./worker.sh
  holdfast lock accounts/7 accounts/9 -- ./transfer.sh
  holdfast lock db-migration --wait 0s -- sh -c './migrate --fence $HOLDFAST_TOKEN'
  # for a job that runs every 10 minutes or less often
  holdfast lock backup --at-least 5m -E 0 -- ./backup.sh`,
		Args: func(cmd *cobra.Command, args []string) error {
			_, _, err := lockArgs(cmd, args)
			return err
		},
	}

	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		_, isUnknown := errors.AsType[*pflag.NotExistError](err)
		// Without "--", even a flag that resembles one of ours may be the command's.
		isOurs := cli.LikelyFlag(cmd, err) != "" && slices.Contains(env.Args, "--")
		if answer := flockFlagError(cmd, err); answer != nil && !isOurs {
			return answer
		}
		if isUnknown && !isOurs {
			return exit.Usagef("%v; the command and its flags go after \"--\"%s; see holdfast lock --help", err, cli.DashedKeyHint(cmd))
		}
		return cli.FlagError(cmd, err)
	})

	cfg.dialer = connect.ClientFlags(env, cmd)
	cfg.lockRequest = requestFlags(env, cmd, client.DefaultLease, "Lease duration: how long the lock stays held if this process dies")
	flags := env.Flags(cmd)
	flags.Duration(&cfg.atLeast, "at-least", "Keep the key taken until this long after the grant, even if the command exits sooner; up to 24h. The default --wait is then at most a third of it")
	flags.Duration(&cfg.atMost, "at-most", "Terminate the command this long after the grant; 0s sets no limit")
	flags.WholeSeconds(&cfg.once, "once", "Skip the command if it has succeeded under this key within this period; 1s to 24h")
	flags.Duration(&cfg.killAfter, "kill-after", "Time between SIGTERM and SIGKILL when the command must be terminated")
	flags.Choice(&cfg.killMode, "kill-mode", "Which processes get a signal to stop at once; see holdfast help lock-signals",
		string(supervise.KillAuto), string(supervise.KillMixed), string(supervise.KillGroup))
	flags.Bool(&cfg.leaveRunning, "leave-running", "If the command exits by itself, release the lock at once, and let its other processes run on without it")
	// --key needs no variable, because RunE takes its values from the command line.
	flags.String(new(string), cli.KeyFlag, "key", "Lock this key, even if it reads as a flag, part of a flag's value or a program; may be repeated")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := errors.Join(cfg.check(), checkDelay("at-least", cfg.atLeast)); err != nil {
			return err
		}
		if cfg.atMost > 0 && cfg.atMost < cfg.atLeast {
			return exit.Usagef("--at-most is below --at-least: raise it, or lower --at-least")
		}

		cfg.keys, cfg.argv, _ = lockArgs(cmd, args) // validated by Args
		operands := cfg.keys
		if len(cfg.keys) > 1 || cfg.given(cli.KeyFlag) {
			_, words, err := cmd.Root().Find(env.Args) // the parser does not keep the order of keys and flags
			if err == nil {
				cfg.keys, err = cli.ListKeys(cmd.Flags(), words)
			}
			if err != nil {
				return err
			}
		}
		if err := refuseProgramAsKey(cfg.keys, operands); err != nil {
			return err
		}

		if err := checkFlagVariables(env, cmd); err != nil {
			return err
		}
		if !cfg.given("wait") {
			cfg.wait = clientconf.DefaultWait(cfg.wait, cfg.atLeast)
		}
		if err := cfg.prepareOnce(); err != nil {
			return err
		}
		cfg.dialFlags = connectionFlags(cmd)
		cfg.results = jobs.Reporter{Key: cfg.keys[0], Scheduled: cfg.isScheduled()}
		return runLocked(cmd.Context(), env, cfg)
	}
	return cmd
}

// runLocked acquires the lock, runs the command under it, and releases it. The error carries the exit code.
func runLocked(ctx context.Context, env *cli.Env, cfg *lockConfig) error {
	path, err := supervise.Find(cfg.argv[0])
	if err != nil && cfg.isScheduled() {
		reportNotStarted(ctx, cfg)
	}
	switch {
	case errors.Is(err, supervise.ErrNotFound):
		return exit.Errorf(exit.NotFound, "%s: %v", cfg.argv[0], err)
	case err != nil:
		return exit.Errorf(exit.CannotRun, "%s: %v", cfg.argv[0], err)
	}
	if err := checkEnvironSize(env, cfg); err != nil {
		return err
	}

	// Catch signals before contacting the cluster, so that no interrupt is missed.
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, supervise.Caught()...)
	defer signal.Stop(signals)
	cli.CatchSIGPIPE()

	locks, err := unlessStopped(ctx, signals, func(ctx context.Context) (locker, error) {
		return cfg.open(ctx, env, cfg)
	}, locker.Close)
	if err != nil {
		return err
	}
	defer locks.Close()
	warn := func(format string, args ...any) {
		env.Warnf("%s: %s%s", cfg.name(), fmt.Sprintf(format, args...), connect.ClusterSuffix(locks.Cluster()))
	}

	r := releaser{env: env, cfg: cfg, warn: warn}
	lock, err := unlessStopped(ctx, signals, locks.Acquire, func(lock heldLock) { r.bestEffort(lock, 0) })
	if err != nil {
		return connect.InCluster(locks.Cluster(), err)
	}

	grantedAt := time.Now()
	cluster := locks.Cluster()
	result, err := supervise.Run(supervise.Command{
		Path: path, Args: cfg.argv, Env: childEnviron(env, cfg, lock.Grants()),
		Stdin: env.In, Out: fileOr(env.Out, os.Stdout), Err: fileOr(env.RawErr, os.Stderr),
		Lease: cfg.lease, KillAfter: cfg.killAfter, AtMost: cfg.atMost, KillMode: supervise.KillMode(cfg.killMode),
		LeaveRunning: cfg.leaveRunning, Quiet: !noticesAreHarmless(env),
		Signals: signals, Watchdog: cfg.watchdog, Log: warn,
	}, lock)
	if !result.Started {
		r.bestEffort(lock, 0) // without --at-least, so that another machine can run the command
		return connect.InCluster(cluster, notStarted(cfg, result, err))
	}

	cfg.recordRun(lock, resultOf(result))
	once, isOnce := locks.(*onceLocker)
	succeeded := result.Completed || (!result.Lost && result.Code == 0)
	if isOnce && succeeded {
		if result.Stopped { // a clean shutdown is no proof that the job is complete
			return r.finishStopped(lock, result)
		}
		lost, err := unlessStopped(ctx, signals, func(ctx context.Context) (bool, error) {
			return once.recordSuccess(ctx, lock, result)
		}, func(bool) {})
		return connect.InCluster(cluster, r.finishOnce(lock, result, lost, err))
	}

	restOfAtLeast := max(cfg.atLeast-time.Since(grantedAt), 0)
	outcome := r.finish(lock, result, restOfAtLeast)
	return connect.InCluster(cluster, failIfStoppedUnderOnce(env, cfg, result, outcome))
}

// name returns the keys as messages begin with them.
func (c *lockConfig) name() string { return strings.Join(c.keys, ", ") }

// unlessStopped returns the result of get, unless a stop signal arrives first. The signal cancels get's
// context; if get succeeds anyway, its result is passed to undo.
func unlessStopped[T any](ctx context.Context, signals chan os.Signal, get func(context.Context) (T, error), undo func(T)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		got T
		err error
	}
	done := make(chan result, 1)
	go func() {
		got, err := get(ctx)
		done <- result{got, err}
	}()

	var none T
	var stop syscall.Signal // the first stop signal; 0 until one arrives
	for {
		select {
		case r := <-done:
			// A signal that arrived while get was failing decides the exit code.
			if stop == 0 && r.err != nil {
				signal.Stop(signals) // after Stop returns, every delivered signal is in the channel
				stop = supervise.PendingStop(signals)
			}
			if stop == 0 {
				return r.got, r.err
			}
			if r.err == nil {
				undo(r.got)
			}
			return none, exit.BySignal(stop)
		case sig := <-signals:
			number, ok := sig.(syscall.Signal)
			if !ok || !supervise.Stops(number) {
				continue
			}
			if stop != 0 { // second signal: do not wait for get
				return none, exit.BySignal(number)
			}
			stop = number
			cancel()
		}
	}
}

// notStarted returns the error for a command that supervise.Run did not start.
func notStarted(cfg *lockConfig, result supervise.Result, err error) error {
	switch {
	case err != nil:
		return exit.Errorf(exit.CannotRun, "%v", err)
	case result.Interrupt != 0:
		return exit.BySignal(result.Interrupt)
	}
	return exit.Errorf(exit.Lost, "%s: the lock was lost before the command could be started", cfg.name())
}

// fileOr returns w if it is a file, which the command can inherit, and otherwise fallback.
func fileOr(w io.Writer, fallback *os.File) *os.File {
	if f, ok := w.(*os.File); ok {
		return f
	}
	return fallback
}

// lockArgs splits the operands of "holdfast lock", which are "KEY... -- COMMAND" or "-- KEY -- COMMAND". The
// second "--" is optional after a key that starts with a dash, because no command does. With --key, which
// keys does not include, all words after the first "--" are the command.
func lockArgs(cmd *cobra.Command, args []string) (keys, argv []string, err error) {
	dash := cmd.ArgsLenAtDash() // the number of operands before the first "--", or -1
	hasDash := dash >= 0
	dashFirst := dash == 0
	hasKeyFlag := cmd.Flags().Changed(cli.KeyFlag)
	noKey := len(args) == 0 || (dashFirst && !cli.IsDashed(args[0]))

	switch {
	case hasKeyFlag && hasDash:
		keys = args[:dash]
		argv = args[dash:]
	case hasKeyFlag:
		return nil, nil, exit.Usagef("put \"--\" before the command; usage: %s", cmd.UseLine())
	case dashFirst && len(args) > 1 && args[1] == "--": // -- KEY -- COMMAND
		keys = args[:1]
		argv = args[2:]
	case noKey:
		return nil, nil, exit.Usagef("missing KEY; usage: %s", cmd.UseLine())
	case dashFirst && len(args) > 1 && cli.IsDashed(args[1]): // -- -KEY --flag
		return nil, nil, exit.Usagef("put the flags before the first \"--\": holdfast lock [flags] -- KEY -- COMMAND ARG...")
	case !hasDash && len(args) > 1:
		return nil, nil, exit.Usagef("put \"--\" between KEY and the command; usage: %s", cmd.UseLine())
	default: // KEY... -- COMMAND, or -- -KEY COMMAND, or a key alone
		keyCount := max(dash, 1)
		keys = args[:keyCount]
		argv = args[keyCount:]
	}

	if len(argv) == 0 {
		return nil, nil, exit.Usagef("missing COMMAND; usage: %s", cmd.UseLine())
	}
	return keys, argv, nil
}

// newWatchdog returns the hidden command by which "holdfast lock" runs its job. It ends the job if "holdfast lock"
// itself is killed or suspended.
func newWatchdog() *cobra.Command {
	return &cobra.Command{
		Use:    supervise.WatchdogName + " SOCKET",
		Hidden: true,
		Args:   cli.ExactArgs("SOCKET"),
		RunE: func(_ *cobra.Command, args []string) error {
			socket, err := strconv.Atoi(args[0])
			if err != nil {
				return exit.Usagef("%v", err)
			}
			return supervise.RunWatchdog(socket)
		},
	}
}

func watchdogCommand() []string { return []string{ownExecutable(), supervise.WatchdogName} }

// ownExecutable returns a path to the running binary that stays valid if an upgrade replaces the file.
func ownExecutable() string {
	const self = "/proc/self/exe"
	if _, err := os.Stat(self); err == nil {
		return self
	}
	if exe, err := os.Executable(); err == nil {
		return exe
	}
	return os.Args[0]
}
