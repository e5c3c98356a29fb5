package lockcmd

// An outer --once records a success if its command exits with 0. This file keeps an inner "holdfast lock" from exiting
// with 0 for a job that is not complete.

import (
	"io"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
)

// isUnderOnce reports whether an enclosing "holdfast lock --once" waits for this process.
func isUnderOnce(env *cli.Env) bool {
	return slices.ContainsFunc(parseEnclosing(env.Getenv(envEnclosing)), func(g enclosingGrant) bool {
		return g.once && !supervise.DetachedFrom(g.process)
	})
}

// failIfStoppedUnderOnce returns the outcome of a lock whose command has ended. It replaces exit code 0 if the command was
// told to stop, and an enclosing --once would take that code for a success.
func failIfStoppedUnderOnce(env *cli.Env, cfg *lockConfig, result supervise.Result, outcome error) error {
	stoppedCleanly := result.Stopped && exit.Of(outcome).Code == exit.OK
	if !stoppedCleanly || !isUnderOnce(env) {
		return outcome
	}
	return &exit.Error{Code: exit.Indeterminate, Typed: result.Typed,
		Text: cfg.name() + ": the command was told to stop, so it is no success for the enclosing --once"}
}

// skipsWithZero reports whether argv is a "holdfast lock" that exits with 0 if its key is taken, or is a chain of locks
// that has such a one. It does not look into a script, where the lock may guard a step that is optional.
func skipsWithZero(argv []string) bool {
	if len(argv) == 0 || filepath.Base(argv[0]) != "holdfast" {
		return false
	}

	env := cli.New(nil, nil, io.Discard, io.Discard)
	lock := newLock(env)
	root := cli.Assemble(env, &cobra.Command{Use: "holdfast"}, lock)
	cmd, words, _ := root.Find(cli.ProtectKey(root, argv[1:]))
	if cmd != lock || cmd.ParseFlags(words) != nil { // the inner lock reports a bad flag itself
		return false
	}
	_, innerArgv, _ := lockArgs(cmd, cmd.Flags().Args())
	code, err := strconv.Atoi(cmd.Flag(conflictFlagName).Value.String())
	return (err == nil && code == exit.OK) || skipsWithZero(innerArgv)
}
