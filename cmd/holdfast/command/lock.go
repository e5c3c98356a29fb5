//go:build unix

package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/supervise"
)

// Environment variables set for the child command.
const (
	envKey   = settings.Prefix + "KEY"
	envToken = settings.Prefix + "TOKEN"
	envLease = settings.Prefix + "LEASE"
)

// heldLock is a lock that is held for a running command.
type heldLock interface {
	supervise.Lock
	Token() uint64
	Owner() uint64
	// Release releases the lock. The error matches client.ErrNotHeld if the lock was already lost.
	Release(ctx context.Context) error
}

// locker acquires locks. Tests substitute a fake for the client.
type locker interface {
	Acquire(ctx context.Context, key string, wait, lease time.Duration) (heldLock, error)
	Close()
}

// lockConfig holds the arguments of "holdfast lock".
type lockConfig struct {
	key       string
	argv      []string
	wait      time.Duration
	lease     time.Duration
	killAfter time.Duration
}

func (a *app) newLock() *cobra.Command {
	cfg := lockConfig{wait: 30 * time.Second, lease: 15 * time.Second, killAfter: 10 * time.Second}
	cmd := &cobra.Command{
		Use:     "lock KEY [flags] -- COMMAND ARG...",
		GroupID: "lock",
		Short:   "Run a command while holding a lock",
		Long: `Wait for the lock, run the command while renewing the lease, and release the
lock when the command exits. holdfast exits with the command's exit code.

Commands that use the same key run one after another. If several machines start
the same job, --wait 0s makes the others skip it (exit code 75) while it is
running. The job itself must check whether an earlier run already did the work.
Add --conflict-exit-code 0 to skip it silently, as suits cron; every other
failure is still reported.

Locks are not reentrant. If an enclosing "holdfast lock" holds the key, lock and
acquire fail at once with a message and exit code 75, even with
--conflict-exit-code.

KEY may start with a dash. If it could be read as a flag, put it after the flags
and a "--" of its own: holdfast lock --wait 5s -- KEY -- COMMAND.

If the leader or the connection fails during the wait, holdfast queues again for
the rest of --wait. It exits with code 76 only if it cannot confirm by then that
the interrupted attempt does not hold the lock.

The command's environment contains HOLDFAST_KEY, HOLDFAST_TOKEN (the fencing
token; pass it to the resource that the lock protects) and HOLDFAST_LEASE (in
seconds). The command runs in its own process group, and signals are forwarded
to the whole group. If an interrupt arrives before the command has started, it
is not started.

Losing the lock:
  - If the lock is lost, the group gets SIGTERM, then SIGKILL after --kill-after.
  - If renewals fail, for example during an election, the command keeps running
    until the lease is about to expire. SIGTERM is sent --kill-after or a sixth
    of the lease before expiry, whichever is less, and SIGKILL just before it.
  - In both cases the exit code is 74, regardless of the command's exit code.
  - If holdfast itself is killed, the command gets SIGTERM and then SIGKILL
    within the same time.

Child processes:
  - A background process that outlives the command runs without the lock, so
    make the command wait for it.
  - If a signal kills the command, the lock is held until the rest of its group
    has exited, for at most --kill-after. Remaining processes then get SIGTERM
    and SIGKILL.
  - Signals cannot reach a daemon, which leaves its process group and its
    parent, or a process of another user. Put sudo before "holdfast lock", not
    in the command.

Signals:
  - In a systemd unit, set KillMode=mixed. Otherwise systemd also signals the
    command, and some programs abort on a second SIGTERM.
  - On a terminal, suspend the command with Ctrl-Z and resume it with "fg", not
    with signals from elsewhere. The lease is not renewed while it is suspended.
  - To ignore a signal, do so inside the command:
    -- sh -c 'trap "" TERM; exec ./migrate'`,
		Example: `  holdfast lock nightly-report -- ./report.sh
  holdfast lock backup --wait 0s --conflict-exit-code 0 -- ./backup.sh
  holdfast lock db-migration --wait 0s -- sh -c 'migrate --fence $HOLDFAST_TOKEN'`,
		Args: func(cmd *cobra.Command, args []string) error {
			_, _, err := lockArgs(cmd, args)
			return err
		},
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if unknown := (*pflag.NotExistError)(nil); errors.As(err, &unknown) {
			return usagef("%v; the command and its flags go after \"--\"%s; see holdfast lock --help", err, dashedKeyHint(cmd))
		}
		return flagError(cmd, err)
	})
	endpoints, shared := a.endpointsFlag(cmd)
	t := settings.NewLocal()
	t.Duration(&cfg.wait, "wait", "Maximum time to wait for the lock, up to 255s; 0s tries once")
	t.WholeSeconds(&cfg.lease, "lease", "Lease duration: how long the lock stays held if this process dies; 1s to 255s, rounded up to whole seconds")
	t.Duration(&cfg.killAfter, "kill-after", "Time between SIGTERM and SIGKILL when the command must be terminated")
	a.bind(cmd, t)
	conflict := a.conflictFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		if err := conflict.check(); err != nil {
			return err
		}
		cfg.key, cfg.argv, _ = lockArgs(cmd, args) // validated by Args
		return conflict.apply(a.lock(cmd.Context(), cfg, *endpoints))
	}
	return cmd
}

func (a *app) lock(ctx context.Context, cfg lockConfig, endpoints []string) error {
	if err := errors.Join(checkWait(cfg.wait), checkLease(cfg.lease)); err != nil {
		return err
	}
	path, err := supervise.Find(cfg.argv[0])
	switch {
	case errors.Is(err, supervise.ErrNotFound):
		return failf(ExitNotFound, "%s: %v", cfg.argv[0], err)
	case err != nil:
		return failf(ExitCannotRun, "%s: %v", cfg.argv[0], err)
	}
	// Catch signals before contacting the cluster, so that no interrupt is missed.
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, supervise.Caught()...)
	defer signal.Stop(signals)
	catchSIGPIPE()

	until := time.Now().Add(cfg.wait)
	locks, err := unlessStopped(ctx, signals, func(ctx context.Context) (locker, error) {
		return a.openLocker(ctx, endpoints, until)
	}, locker.Close)
	if err != nil {
		return err
	}
	defer locks.Close()
	lock, err := unlessStopped(ctx, signals, func(ctx context.Context) (heldLock, error) {
		return locks.Acquire(ctx, cfg.key, max(time.Until(until), 0), cfg.lease)
	}, releaseBestEffort)
	if err != nil {
		return err
	}
	result, err := supervise.Run(supervise.Command{
		Path: path, Args: cfg.argv, Env: a.childEnviron(cfg, lock, endpoints),
		Stdin: a.In, Out: fileOr(a.Out, os.Stdout), Err: fileOr(a.rawErr, os.Stderr),
		Lease: cfg.lease, KillAfter: cfg.killAfter, Signals: signals,
		Leash: a.watchdog, Log: func(format string, args ...any) {
			a.warnf("%s: %s", cfg.key, fmt.Sprintf(format, args...))
		},
	}, lock)
	return a.finishLock(cfg, lock, result, err)
}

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
	var stop syscall.Signal
	for {
		select {
		case r := <-done:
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
			return none, &exitError{code: ExitSignal + int(stop)}
		case sig := <-signals:
			number, ok := sig.(syscall.Signal)
			if !ok || !supervise.Stops(number) {
				continue
			}
			if stop != 0 { // second signal: do not wait for get
				return none, &exitError{code: ExitSignal + int(number)}
			}
			stop = number
			cancel()
		}
	}
}

// finishLock releases the lock and decides the exit code.
func (a *app) finishLock(cfg lockConfig, lock heldLock, result supervise.Result, err error) error {
	switch {
	case err != nil:
		releaseBestEffort(lock)
		return failf(ExitCannotRun, "%v", err)
	case result.Interrupt != 0:
		releaseBestEffort(lock)
		return &exitError{code: ExitSignal + int(result.Interrupt)}
	case result.Lost:
		if !result.Remains { // otherwise the lease must protect the surviving processes
			releaseBestEffort(lock)
		}
		if !result.Started {
			return failf(ExitLost, "%s: the lock was lost before the command could be started", cfg.key)
		}
		return failf(ExitLost, "%s: the lock was lost while the command ran", cfg.key)
	}
	a.code, a.interrupted, a.typed = result.Code, result.Interrupted, result.Typed
	if result.Remains { // the lease must protect the surviving processes
		a.warnf("%s: a child process is still running, so the lock stays held until its lease expires (at most %v)", cfg.key, cfg.lease)
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	switch err := lock.Release(ctx); {
	case err == nil, errors.Is(err, client.ErrRepeated): // the lock was held to the end
	case errors.Is(err, client.ErrNotHeld):
		return failf(ExitLost, "%s: the lock was lost while the command ran", cfg.key)
	default:
		// The lock was held while the command ran; lease expiry will free the key.
		a.warnf("%s: release failed, so the lock stays held until its lease expires (at most %v): %s", cfg.key, cfg.lease, oneLine(err))
	}
	return nil
}

// releaseTimeout bounds the final release. If it fails, the lease expires instead.
const releaseTimeout = 5 * time.Second

// releaseBestEffort releases a lock that is no longer needed, with a short timeout.
func releaseBestEffort(lock heldLock) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = lock.Release(ctx)
}

// childEnviron returns our environment plus the variables set for the child command.
func (a *app) childEnviron(cfg lockConfig, lock heldLock, endpoints []string) []string {
	vars := [][2]string{
		{envKey, cfg.key},
		{envToken, strconv.FormatUint(lock.Token(), 10)},
		{envEnclosing, a.enclosingWith(cfg.key, lock)},
		{envLease, strconv.Itoa(int(cfg.lease / time.Second))},
		{settings.Prefix + "ENDPOINTS", strings.Join(endpoints, ",")},
	}
	// Pass on the credentials, so that the child's own holdfast calls use TLS if we did.
	c := a.credentials
	for _, file := range [][2]string{{"TLS_CA", c.files.CA}, {"TLS_CERT", c.files.Cert}, {"TLS_KEY", c.files.Key}, {"SECRET_FILE", c.secretFile}} {
		if path, err := filepath.Abs(file[1]); err == nil && file[1] != "" && file[1] != secure.SystemCAs {
			file[1] = path // the child may change its working directory
		}
		vars = append(vars, [2]string{settings.Prefix + file[0], file[1]})
	}
	env := slices.DeleteFunc(slices.Clone(a.environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.ContainsFunc(vars, func(t [2]string) bool { return t[0] == name })
	})
	for _, pair := range vars {
		if pair[1] != "" {
			env = append(env, pair[0]+"="+pair[1])
		}
	}
	return env
}

func fileOr(w io.Writer, file *os.File) *os.File {
	if f, ok := w.(*os.File); ok {
		return f
	}
	return file
}

// checkWait and checkLease reject values that the protocol cannot encode.
func checkWait(wait time.Duration) error {
	if wait > 255*time.Second {
		return usagef("--wait %v: use 0s to 255s", settings.FormatDuration(wait))
	}
	return nil
}

func checkLease(lease time.Duration) error {
	if lease < time.Second || lease > 255*time.Second || lease%time.Second != 0 {
		return usagef("--lease %v: use 1s to 255s", settings.FormatDuration(lease))
	}
	return nil
}
