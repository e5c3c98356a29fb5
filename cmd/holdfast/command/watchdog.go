package command

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/supervise"
)

// newWatchdog returns the hidden command that "holdfast lock" runs next to its child. It kills the
// child if "holdfast lock" itself is killed or stopped.
func (a *app) newWatchdog() *cobra.Command {
	return &cobra.Command{
		Use:    "leash GRACE",
		Hidden: true,
		Args:   exactArgs("GRACE"),
		RunE: func(_ *cobra.Command, args []string) error {
			grace, err := time.ParseDuration(args[0])
			if err != nil {
				return usagef("%v", err)
			}
			return supervise.Leash(a.In, a.Out, grace)
		},
	}
}
