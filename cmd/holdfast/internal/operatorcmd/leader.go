package operatorcmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
)

func newLeader(env *cli.Env) *cobra.Command {
	transfer := &cobra.Command{
		Use:   "transfer [NODE]",
		Short: "Transfer leadership to another node",
		Long: `Transfer leadership to NODE, or to a reachable voter that is up to date. No lock
is lost, and waiting clients continue to wait at the new leader.`,
		Args: cli.RangeArgs(0, "NODE"),
	}
	change(env, transfer, func(ctx context.Context, o *adminclient.Client, args []string) (done admin.Changed, err error) {
		return o.TransferLeadership(ctx, strings.Join(args, ""))
	})
	return parent("leader", "Manage cluster leadership", "Manage cluster leadership.", transfer)
}
