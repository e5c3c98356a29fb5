package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func (a *app) newRelease() *cobra.Command {
	var after time.Duration
	cmd := &cobra.Command{
		Use:     "release KEY TOKEN",
		GroupID: "lock",
		Aliases: []string{"unlock"},
		Short:   "Release a lock by its token",
		Long: `Release the lock on KEY if TOKEN is its active grant. If the grant was already
released, has expired or never existed, nothing changes and the exit code is 1.
"holdfast unlock" is an alias.

With --after, the token stops working at once, but the key stays taken for that
long, whatever remained of the lease. "holdfast break" ends the delay.`,
		Args: exactArgs("KEY", "TOKEN"),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	t := settings.NewLocal()
	t.Duration(&after, "after", "Keep the key taken for this long from now, up to 24h")
	a.bind(cmd, t)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		if err := checkDelay("after", after); err != nil {
			return err
		}
		token, err := parseToken(args[1])
		if err != nil {
			return err
		}
		return a.withClient(cmd.Context(), *endpoints, func(ctx context.Context, cl *client.Client) error {
			if err := cl.ReleaseTokenAfter(ctx, args[0], token, after); err != nil {
				return err
			}
			result := struct {
				Key      string `json:"key"`
				Token    string `json:"token"`
				Released bool   `json:"released"`
				AfterMS  int64  `json:"after_ms,omitempty"`
				Cluster  string `json:"cluster,omitempty"`
			}{args[0], args[1], true, after.Milliseconds(), cl.Cluster().Name}
			return a.printNamingCluster(*out, result.Cluster, result, func() error {
				text := "released " + escape.Text(args[0])
				if after > 0 {
					text += "; the key stays taken for " + settings.FormatDuration(after)
				}
				_, err := fmt.Fprintln(a.Out, text)
				return err
			})
		})
	}
	return cmd
}
