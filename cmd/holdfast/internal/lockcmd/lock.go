package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/supervise"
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

	// Tests replace these.
	open     func(context.Context, *cli.Env, *lockConfig) (locker, error)
	watchdog []string // its command line
}

// The values of --kill-mode.
const (
	killGroup = "group"
	killMixed = "mixed"
)

const lockHelp = `Wait for the lock, run the command while renewing the lease, and release the
lock when the command exits. holdfast exits with the command's exit code.

Commands that use the same key run one after another. After a second of waiting
on a terminal or in CI (CI=true), holdfast shows the holder, since when it has
held the key, and the number of waiters.

If several machines start the same job, --once lets one run it while the others
wait. After a failure or a crash, the next one runs it. After exit code 0 they
skip it and exit with 0, as does any caller for the given period. Keep that
above the lease, and well below the schedule's interval minus the job's
duration: for an hourly job, use 10m, not 1h. Every caller of the key must use
--once, or the job runs twice. Use one key per job: a different job with the
same key would be skipped too.

--once records the success in the key KEY.holdfast-once; break that to force a
rerun. If it cannot be recorded, or holdfast was told to stop before the command
exited with 0, the exit code is 76. With --once, --wait defaults to 1h, or
enough for three earlier attempts of --at-most if that is longer, up to 24h.
--once takes one exclusive key, and cannot be combined with --at-least or
--conflict-exit-code 0.

If a failed job must not be repeated, use --at-least. Add --wait 10s, or a third
of --at-least if that is less. The others then skip the job (exit code 75), and
a failover does not make all of them miss it. Use a lease of a minute, or
--at-least if that is less, but at least 15 s. Both --at-least and --lease must
exceed the wait plus the difference between the machines' start times: a machine
that is cut off just after its grant keeps the key only for its lease. Without
--at-least, use --wait 0s, or a waiting machine repeats the job. Add
--conflict-exit-code 0 to skip it silently, as suits cron; every other failure
is still reported.

--at-least keeps the key taken until that long after the grant, however the
command ends. holdfast does not wait for that time. If the command could not be
started, the key is freed at once. If holdfast itself is killed, the key also
stays taken, but for up to the longer of --at-least and --lease from then. Keep
both to at most half of the schedule's interval, or a crash or an outage of the
cluster may cause the next run to be skipped.

--at-most ends a command that hangs. That long after the grant it gets SIGTERM,
and SIGKILL after --kill-after. The lock is renewed meanwhile, and the exit code
is 74. A process that SIGKILL cannot end, such as a step of another user, does
not keep the key: the lease expires, and the next holder runs beside it. Protect
the resource against such a step by fencing with HOLDFAST_TOKEN. Prefer
--at-most to a timeout(1) in the command, which hides Ctrl-C from --once, and
can have the key released while a launcher's child still shuts down.

With --limit N, up to N commands hold the key together. With --shared, as many
do as the nodes allow (16,384 by default), but not together with a command that
has neither flag. If callers disagree, the smallest limit applies. Waiters are
served in order of arrival.

Several keys are acquired in sorted order, so callers cannot deadlock. --wait is
for all of them together, and the other flags apply to each. The command runs
only with all keys, and losing one counts as losing the lock.

Locks are not reentrant. If enclosing "holdfast lock" commands leave no room on
the key, lock and acquire fail at once with a message and exit code 75, even
with --conflict-exit-code.

Among several keys, a word is refused if it reads as a mistyped flag (wait=5s) or
as the rest of a flag's value (--at-least 10 min, --shared false). --key KEY
takes any word literally, so use it for keys that come from variables. A single
KEY may also start with a dash, or follow the flags and a "--" of its own:
holdfast lock --wait 5s -- KEY -- COMMAND.

The shell ends COMMAND at &&, ; or |, and runs the rest without the lock. To
protect several commands, use -- sh -c 'first && second'.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.

The command runs in its own process group, and signals are forwarded to the
whole group. If the command stops its own child processes, as a Celery worker or
OpenTofu does, add --kill-mode mixed. If an interrupt arrives before the command
has started, it is not started.

The command's environment:
  HOLDFAST_KEY    the key
  HOLDFAST_TOKEN  the fencing token; pass it to the protected resource
  HOLDFAST_LEASE  the lease, in seconds
  HOLDFAST_SLOT   with --limit or --shared: the lowest number from 0 that no
                  other holder of the key had
With several keys these describe the first. HOLDFAST_KEY_1, HOLDFAST_TOKEN_1,
HOLDFAST_SLOT_1, HOLDFAST_KEY_2 and so on describe each, in command-line order.

Losing the lock:
  - If the lock is lost, the group gets SIGTERM, and SIGKILL after --kill-after.
  - If renewals fail, for example during an election, the command keeps running
    until the lease is about to expire. SIGTERM is sent --kill-after or a sixth
    of the lease before expiry, whichever is less, and SIGKILL just before it.
  - In both cases the exit code is 74, regardless of the command's exit code.
  - If holdfast itself is killed, the command gets SIGTERM and then SIGKILL
    within the same time.
  - If the release reaches no leader, holdfast prints the command that frees
    the key once the cluster is back.

Child processes:
  - A background process that outlives the command runs without the lock, so
    make the command wait for it.
  - If a signal kills the command, the lock is held until the rest of its group
    has exited, for at most --kill-after. Remaining processes then get SIGTERM
    and SIGKILL. With --once, this applies to every run that does not succeed.
    On Linux, it then covers the groups that the command has created too, and
    holdfast logs which processes it terminates.
  - If the command exits with a code after SIGTERM, SIGINT, SIGHUP or SIGQUIT,
    as yarn 1 does before its child, the lock is held until its other processes
    have exited. Without --once, they get no further signal, and the wait ends
    half of --kill-after after the signal, or after the exit if you typed
    Ctrl-C. Another such signal after the first 500 ms, --at-most or a lost lock
    (exit code 74) ends it sooner. holdfast warns of the processes that remain.
  - Signals cannot reach a daemon, which has a session of its own and has left
    its parent. They do reach a helper that it has left behind, such as the
    ProxyJump of an ssh ControlPersist connection. Open a connection that other
    programs share before "holdfast lock".
  - Signals cannot reach a process of another user. Put sudo before
    "holdfast lock", not in the command.
  - Signals end ssh, "docker exec" or "kubectl exec", but not the job behind
    it, which then runs without the lock. Run "holdfast lock" on the far side.

With --kill-mode mixed:
  - SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 go only to the
    command's first process, and so does the SIGTERM of --at-most or a lost lock.
    A script must therefore start the program with "exec", and not under
    timeout(1). With nested locks, give the flag to the innermost.
  - When the first process exits after SIGTERM, SIGINT, SIGHUP or SIGQUIT, even
    with a code, the other processes get that signal, and the lock is held until
    they have exited. SIGTERM follows after --kill-after, and SIGKILL after as
    long again. On Linux, this covers the groups that they have created too.
  - --at-most and a lost lock still lead to SIGKILL at the times given above.
  - The whole group still gets Ctrl-C, Ctrl-\, Ctrl-Z and SIGKILL. On a terminal,
    a SIGINT or SIGQUIT from elsewhere can count as typed.
  - If holdfast is killed or stopped before it has sent a SIGTERM of its own,
    all processes get SIGTERM.

Signals:
  - SIGHUP ends a holdfast that is waiting, with exit code 129. Later it goes to
    the command as a request to stop, by default to its whole group, and --once
    then records no success. To reload a server, signal only the children of
    holdfast: pkill -HUP -P PID.
  - In a systemd unit, set KillMode=mixed. Otherwise systemd also signals the
    command, and some programs abort on a second SIGTERM. Also set
    SuccessExitStatus=143, or "systemctl stop" leaves the unit failed.
  - On a terminal, suspend the command with Ctrl-Z and resume it with "fg", not
    with signals from elsewhere. The lease is not renewed while it is suspended.
  - Ctrl-Z on a holdfast that is waiting keeps its place in the queue. When its
    turn comes, it blocks the queue for a lease. Use Ctrl-C to leave the queue.
  - To ignore a signal, do so inside the command:
    -- sh -c 'trap "" TERM; exec ./migrate'`

func newLock(env *cli.Env) *cobra.Command {
	return lockCommand(env, &lockConfig{open: openClient, watchdog: []string{ownExecutable(), "leash"}})
}

// lockCommand returns "holdfast lock", which parses its arguments into cfg.
func lockCommand(env *cli.Env, cfg *lockConfig) *cobra.Command {
	cfg.killAfter = 10 * time.Second
	cfg.killMode = killGroup
	cmd := &cobra.Command{
		Use:   "lock KEY [KEY...] [flags] -- COMMAND ARG...",
		Short: "Run a command while holding a lock",
		Long:  lockHelp,
		Example: `  holdfast lock nightly-report -- ./report.sh
  holdfast lock digest --once 10m --at-most 15m -- ./digest.sh
  holdfast lock backup --wait 10s --lease 1m --at-least 5m -E 0 -- ./backup.sh
  holdfast lock gpus --limit 4 --wait 1h -- sh -c './train --gpu $HOLDFAST_SLOT'
  holdfast lock db/primary --value 10.0.0.5:5432 -- ./primary.sh
  holdfast lock mail --wait 24h --kill-mode mixed -- ./worker.sh
  holdfast lock accounts/7 accounts/9 -- ./transfer.sh
  holdfast lock db-migration --wait 0s -- sh -c './migrate --fence $HOLDFAST_TOKEN'`,
		Args: func(cmd *cobra.Command, args []string) error {
			_, _, err := lockArgs(cmd, args)
			return err
		},
	}

	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		_, isUnknown := errors.AsType[*pflag.NotExistError](err)
		// Without "--", even a flag that resembles one of ours may be the command's.
		isOurs := cli.LikelyFlag(cmd, err) != "" && slices.Contains(env.Args, "--")
		if isUnknown && !isOurs {
			return exit.Usagef("%v; the command and its flags go after \"--\"%s; see holdfast lock --help", err, cli.DashedKeyHint(cmd))
		}
		return cli.FlagError(cmd, err)
	})

	cfg.dialer = connect.ClientFlags(env, cmd)
	cfg.lockRequest = requestFlags(env, cmd, "Lease duration: how long the lock stays held if this process dies")
	flags := env.Flags(cmd)
	flags.Duration(&cfg.atLeast, "at-least", "Keep the key taken until this long after the grant, even if the command exits sooner; up to 24h")
	flags.Duration(&cfg.atMost, "at-most", "Terminate the command this long after the grant; 0s sets no limit")
	flags.WholeSeconds(&cfg.once, "once", "Skip the command if it has succeeded under this key within this period; 1s to 24h")
	flags.Duration(&cfg.killAfter, "kill-after", "Time between SIGTERM and SIGKILL when the command must be terminated")
	flags.Choice(&cfg.killMode, "kill-mode", "Signal the command's whole group, or with mixed let its first process stop the others", killGroup, killMixed)
	// --key needs no variable, because RunE takes its values from the command line.
	flags.String(new(string), cli.KeyFlag, "key", "Lock this key, even if it reads as a flag or as part of a flag's value; may be repeated")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := errors.Join(cfg.check(), checkDelay("at-least", cfg.atLeast)); err != nil {
			return err
		}
		if cfg.atMost > 0 && cfg.atMost < cfg.atLeast {
			return exit.Usagef("--at-most is below --at-least: raise it, or lower --at-least")
		}

		cfg.keys, cfg.argv, _ = lockArgs(cmd, args) // validated by Args
		if len(cfg.keys) > 1 || cfg.given(cli.KeyFlag) {
			_, words, err := cmd.Root().Find(env.Args) // the parser does not keep the order of keys and flags
			if err == nil {
				cfg.keys, err = cli.ListKeys(cmd.Flags(), words)
			}
			if err != nil {
				return err
			}
		}

		if err := cfg.prepareOnce(env); err != nil {
			return err
		}
		cfg.dialFlags = connectionFlags(cmd)
		return runLocked(cmd.Context(), env, cfg)
	}
	return cmd
}

// runLocked acquires the lock, runs the command under it, and releases it. The error carries the exit code.
func runLocked(ctx context.Context, env *cli.Env, cfg *lockConfig) error {
	path, err := supervise.Find(cfg.argv[0])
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
		Lease: cfg.lease, KillAfter: cfg.killAfter, AtMost: cfg.atMost, Retried: cfg.once > 0,
		MixedKill: cfg.killMode == killMixed, Signals: signals, Leash: cfg.watchdog, Log: warn,
	}, lock)
	if !result.Started {
		r.bestEffort(lock, 0) // without --at-least, so that another machine can run the command
		return connect.InCluster(cluster, notStarted(cfg, result, err))
	}

	once, isOnce := locks.(*onceLocker)
	succeeded := !result.Lost && result.Code == 0
	if isOnce && succeeded {
		if result.Stopped || result.Typed { // a clean shutdown is no proof that the job is complete
			return r.finishStopped(lock, result)
		}
		_, err := unlessStopped(ctx, signals, func(ctx context.Context) (any, error) {
			return nil, once.recordSuccess(ctx)
		}, func(any) {})
		return connect.InCluster(cluster, r.finishOnce(lock, result, err))
	}

	restOfAtLeast := max(cfg.atLeast-time.Since(grantedAt), 0)
	return connect.InCluster(cluster, r.finish(lock, result, restOfAtLeast))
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

// newWatchdog returns the hidden command that "holdfast lock" runs next to its child. It kills the
// child if "holdfast lock" itself is killed or stopped.
func newWatchdog(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:    "leash GRACE",
		Hidden: true,
		Args:   cli.ExactArgs("GRACE"),
		RunE: func(_ *cobra.Command, args []string) error {
			grace, err := time.ParseDuration(args[0])
			if err != nil {
				return exit.Usagef("%v", err)
			}
			return supervise.Leash(env.In, env.Out, grace)
		},
	}
}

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
