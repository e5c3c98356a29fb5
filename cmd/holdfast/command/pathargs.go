package command

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// pathArgs is exactArgs for a command whose arguments are all paths. It expands a leading ~ in place, so
// the command receives the expanded paths.
func pathArgs(names ...string) cobra.PositionalArgs {
	return cobra.MatchAll(exactArgs(names...), func(_ *cobra.Command, args []string) (err error) {
		for i := range args {
			if args[i], err = settings.ExpandPath(args[i]); err != nil {
				return usagef("%s: %v", names[i], err)
			}
		}
		return nil
	})
}
