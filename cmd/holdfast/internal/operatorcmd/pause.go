package operatorcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

func newPause(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pause DURATION|end",
		Short: "Grant no new lock for a while, or end that pause",
		Long: `Grant no new lock for DURATION, which is at most 30d. Holders can still renew
and release their locks. The pause replaces any earlier one, even a longer one.
It is stored in the cluster's data, and time without a leader does not count.

"holdfast pause end" ends the pause. After a recovery or a restore, first make
sure that no job still works under a lost grant: see "Pause grants" in the manual.`,
		Example: `  holdfast pause 2h
  holdfast pause end`,
		Args: cli.ExactArgs("DURATION|end"),
	}
	return change(env, cmd, func(ctx context.Context, o *adminclient.Client, args []string) (adminapi.Changed, error) {
		if args[0] == "end" {
			return o.Pause(ctx, 0)
		}
		d, err := cli.ParsePause(args[0], `"holdfast pause end"`)
		if err != nil {
			return adminapi.Changed{}, exit.Usagef("%v", err)
		}
		return o.Pause(ctx, d)
	})
}
