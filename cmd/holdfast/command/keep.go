package command

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

func (a *app) newKeep() *cobra.Command {
	lease := 15 * time.Second
	cmd := &cobra.Command{
		Use:     "keep KEY TOKEN",
		GroupID: "lock",
		Aliases: []string{"renew"},
		Short:   "Renew a lock's lease by its token",
		Long: `Renew the lease on KEY for --lease from now. A renewal never shortens a lease:
if more time remains on the current one, the key may stay locked for that long.
The printed time is therefore a lower bound; "holdfast query" shows what remains.
The exit code is 1 if TOKEN is not the key's active grant. "holdfast renew" is
an alias.`,
		Args: exactArgs("KEY", "TOKEN"),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	t := settings.NewLocal()
	t.WholeSeconds(&lease, "lease", "New lease duration, counted from now; 1s to 24h, rounded up to whole seconds")
	a.bind(cmd, t)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		if err := checkLease(lease); err != nil {
			return err
		}
		token, err := parseToken(args[1])
		if err != nil {
			return err
		}
		return a.withClient(cmd.Context(), *endpoints, func(ctx context.Context, cl *client.Client) error {
			expires, err := cl.KeepToken(ctx, args[0], token, lease)
			if err != nil {
				return err
			}
			return a.printGrant(*out, "EXPIRES NO EARLIER THAN", newGrantInfo(cl, args[0], token, expires), false)
		})
	}
	return cmd
}
