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
		Long: `Transfer leadership to NODE, or to a reachable voter that is up to date. Grants
carry over, and waiting clients continue to wait at the new leader.

With thousands of TLS clients, choose a node that has run for at least a minute.
Clients that have not yet reconnected to it may fail to renew their locks in time.`,
		Args: cli.RangeArgs(0, "NODE"),
	}
	change(env, transfer, func(ctx context.Context, o *adminclient.Client, args []string) (done admin.Changed, err error) {
		return o.TransferLeadership(ctx, strings.Join(args, ""))
	})
	return parent("leader", "Manage cluster leadership", "Manage cluster leadership.", transfer)
}
