package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func (a *app) newWatch() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "watch KEY",
		GroupID: "lock",
		Short:   "Print a key's holders whenever they change",
		Long: `Print the holders of KEY with their labels and values, and another line whenever
they change, until interrupted. With -o json each line is an object with the
fields of "holdfast query" and the time.

watch continues through leader changes and outages. It reports states, not
events: a holder that comes and goes quickly may be skipped. Renewals and
waiters do not count as changes.`,
		Example: `  holdfast watch db/primary
  holdfast watch db/primary -o json | jq --unbuffered -r '.holders[0].value'`,
		Args: exactArgs("KEY"),
	}
	endpoints, shared := a.endpointsFlag(cmd)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.load(shared); err != nil {
			return err
		}
		return a.withClient(cmd.Context(), *endpoints, func(ctx context.Context, cl *client.Client) error {
			for holders, err := range cl.Watch(ctx, args[0]) {
				if err != nil {
					return err
				}
				if err := a.printWatched(*out, args[0], holders); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return cmd
}

func (a *app) printWatched(out, key string, holders client.Holders) error {
	now := time.Now().Round(time.Millisecond)
	if out == outputJSON {
		return a.jsonEncoder().Encode(struct {
			Time time.Time `json:"time"`
			keyInfo
		}{now, newKeyInfo(key, holders)})
	}
	_, err := fmt.Fprintf(a.Out, "%s  %s  %s\n", now.Format(time.TimeOnly), escape.Text(key), describeHolders(holders.List, len(holders.List)))
	return err
}
