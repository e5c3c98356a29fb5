package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// releaseTimeout bounds the release after a command that held its lock to the end.
const releaseTimeout = 5 * time.Second

// A releaser ends the lock of one "holdfast lock". The process exits next and cannot retry, so after a failure it
// tells the user how to free the key.
type releaser struct {
	env  *cli.Env
	cfg  *lockConfig
	warn func(format string, args ...any)
}

// finish releases the lock after the command has run, and decides the exit code. delay is what remains
// of --at-least.
func (r releaser) finish(lock heldLock, result supervise.Result, delay time.Duration) error {
	lost := r.lostError(result)
	if result.Overran {
		lost.Text = fmt.Sprintf("%s: the command was terminated at its maximum hold (--at-most %s)",
			r.cfg.name(), duration.Format(r.cfg.atMost))
	}

	if result.Remains { // no release follows, so that the lease protects the surviving processes while it lasts
		r.warnOfSurvivor()
	}
	if result.Lost {
		if !result.Remains {
			r.bestEffort(lock, delay)
		}
		return lost
	}

	ended := endedError(result)
	if result.Remains {
		return ended
	}

	err := r.release(lock, delay, releaseTimeout)
	// The release may be the first to find that the lock was lost. If it was retried, ErrNotHeld proves nothing,
	// because its own first attempt may have ended the grant.
	wasLost := errors.Is(err, client.ErrNotHeld) && !errors.Is(err, client.ErrRepeated)
	if wasLost {
		return lost
	}
	return ended
}

// finishStopped is finish for a command that was told to stop under --once, and has exited with 0.
func (r releaser) finishStopped(lock heldLock, result supervise.Result) error {
	r.releaseUnlessInUse(lock, result)
	return &exit.Error{Code: exit.Indeterminate, Typed: result.Typed, Text: fmt.Sprintf(
		"%q: the command was told to stop, so no success is recorded and the next caller runs it", r.cfg.name())}
}

// finishOnce is finish for a command that has succeeded under --once. lost and recordErr are the results of
// onceLocker.recordSuccess, which has released the key unless it has failed.
func (r releaser) finishOnce(lock heldLock, result supervise.Result, lost bool, recordErr error) error {
	if recordErr != nil {
		// The sender of the signal may have signalled the command first, so its exit code 0 proves nothing.
		signalled := exit.Of(recordErr).Code > exit.Signal
		if signalled {
			r.cfg.recordRun(lock, jobs.Result{Kind: jobs.Stopped})
		}
		r.releaseUnlessInUse(lock, result)
		if signalled {
			return exit.Errorf(exit.Indeterminate, "%s: told to stop while recording the command's exit code 0; "+
				"check that the job is complete, because the next caller may either skip or repeat it", r.cfg.name())
		}
		return exit.Errorf(exit.Indeterminate, "%s: the command succeeded, but may run again: record the success: %s",
			r.cfg.name(), exit.OneLine(recordErr))
	}

	if result.Remains {
		r.warnOfSurvivor()
	}
	switch {
	case result.Completed:
		return exit.Errorf(exit.Lost, "%s: the command's success is recorded, but its other processes were terminated at the maximum hold (--at-most %s)",
			r.cfg.name(), duration.Format(r.cfg.atMost))
	case lost:
		return r.lostError(result)
	}
	return endedError(result)
}

func (r releaser) lostError(result supervise.Result) *exit.Error {
	return &exit.Error{Code: exit.Lost, Typed: result.Typed, Text: r.cfg.name() + ": the lock was lost while the command ran"}
}

// endedError passes on how the command has ended.
func endedError(result supervise.Result) *exit.Error {
	return &exit.Error{Code: result.Code, Interrupted: result.Interrupted, Typed: result.Typed}
}

// releaseUnlessInUse is bestEffort, but leaves the key to its lease if a process has survived SIGKILL.
func (r releaser) releaseUnlessInUse(lock heldLock, result supervise.Result) {
	if result.Remains {
		r.warnOfSurvivor()
		return
	}
	r.bestEffort(lock, 0)
}

func (r releaser) warnOfSurvivor() {
	r.warn("a child process is still running, so the lock stays held until its lease expires (at most %v); "+
		"stop that process, or the next holder runs beside it", r.longestLease())
}

// bestEffort releases a lock that is no longer needed, with a short timeout.
func (r releaser) bestEffort(lock heldLock, delay time.Duration) {
	_ = r.release(lock, delay, time.Second) // the exit code is already decided
}

// release releases the lock, and warns if a key may still be taken.
func (r releaser) release(lock heldLock, delay, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := lock.ReleaseAfter(ctx, delay)

	unanswered := errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrIndeterminate)
	switch {
	case unanswered:
		r.warn("release failed, so the lock stays held until its lease expires (at most %v, not counting an outage): %s",
			r.longestLease(), exit.OneLine(err))
		for _, command := range releaseCommands(r.cfg.dialFlags, lock.Grants(), delay) {
			r.env.Warnf("to free the key once the cluster is reachable, run: %s", command)
		}
	case err != nil && !errors.Is(err, client.ErrNotHeld):
		r.warn("release failed, so the lock stays held until its lease expires (at most %v): %s", r.longestLease(), exit.OneLine(err))
	}
	return err
}

// longestLease returns how long the key can stay taken without a release. --at-least extends the lease to its length.
func (r releaser) longestLease() time.Duration { return max(r.cfg.lease, r.cfg.atLeast) }

// connectionFlags returns those flags of cmd's command line that "holdfast release" needs to reach the same cluster.
func connectionFlags(cmd *cobra.Command) (words []string) {
	release, _, err := cmd.Root().Find([]string{"release"})
	if err != nil {
		return nil
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if release.Flag(f.Name) != nil {
			words = append(words, "--"+f.Name+"="+escape.ShellWord(f.Value.String()))
		}
	})
	return words
}

// releaseCommands returns, for each grant, the shell command that ends it. delay is what remains of --at-least.
func releaseCommands(flags []string, grants map[string]grantID, delay time.Duration) (commands []string) {
	words := append([]string{"holdfast", "release"}, flags...)
	if delay > 0 {
		roundedUp := delay.Truncate(time.Second) + time.Second
		words = append(words, fmt.Sprint("--after=", roundedUp))
	}
	for _, key := range slices.Sorted(maps.Keys(grants)) {
		commands = append(commands, fmt.Sprintf("%s -- %s %d", strings.Join(words, " "), escape.ShellWord(key), grants[key].token))
	}
	return commands
}
