package command

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// conflictExit decides how lock and acquire exit when another client holds the key.
type conflictExit struct {
	cmd  *cobra.Command
	code int
}

const conflictFlagName = "conflict-exit-code"

// conflictFlag adds -E, --conflict-exit-code to a command.
func (a *app) conflictFlag(cmd *cobra.Command) *conflictExit {
	c := &conflictExit{cmd, ExitTimeout}
	t := settings.NewLocal()
	t.Int(&c.code, conflictFlagName, "Exit with this code, 0 to 255, and print nothing if another client still holds the key after --wait")
	t.Rows()[0].Short = "E"
	a.bind(cmd, t)
	return c
}

func (c *conflictExit) check() error {
	if c.code > 255 {
		return usagef("--%s %d: use 0 to 255", conflictFlagName, c.code)
	}
	return nil
}

// quiet reports whether the user asked for no message about a held key.
func (c *conflictExit) quiet() bool { return c.cmd.Flags().Changed(conflictFlagName) }

// apply rewrites err if it is the leader's answer that the key is held. A timeout with a cause is no such
// answer, and like every other failure it is never silenced. holders may return none.
func (c *conflictExit) apply(err error, holders func(key string) client.Holders) error {
	var failed *client.Error
	if !errors.As(err, &failed) || !errors.Is(failed.Kind, client.ErrTimeout) || failed.Cause != nil {
		return err
	}
	if c.quiet() {
		return &exitError{code: c.code}
	}
	held := "held by another client"
	if h := holders(failed.Key); len(h.List) > 0 {
		held = describeHolders(h.List, namedHolders)
		if h.Waiters > 0 { // a queue keeps out even a request that fits beside the holders
			held += ", with " + countWaiters(h.Waiters) + " in its queue"
		}
	}
	return failf(ExitTimeout, "%v: the key is %s; raise --wait, or set --%s to exit quietly", failed, held, conflictFlagName)
}
