package lockcmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

const (
	// contactInterval is the time between the pings with which watch checks its contact with the leader.
	contactInterval = time.Second
	// contactTimeout is how long a ping may go unanswered. It outlasts an ordinary failover.
	contactTimeout = 2 * time.Second
)

func newWatch(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "watch KEY",
		Short: "Print a key's holders whenever they change",
		Long: `Print the holders of KEY with their labels and values, and another line whenever
they change, until interrupted. With -o json each line is an object with the
fields of "holdfast query" and the time.

watch reports states, not events: a holder that comes and goes quickly may be
skipped. Renewals and waiters do not count as changes.

It continues through leader changes and outages. After 2 to 3 seconds without a
leader it warns on stderr that its last line may be out of date, and it says so
when it has a leader again.`,
		Example: `  holdfast watch db/primary
  holdfast watch db/primary -o json | jq --unbuffered -r '.holders[0].value'`,
		Args: cli.ExactArgs("KEY"),
	}

	dialer := connect.ClientFlags(env, cmd)
	out := cli.OutputFlag(env, cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return dialer.With(cmd.Context(), func(ctx context.Context, cl *client.Client) error {
			var monitor sync.WaitGroup
			defer monitor.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel() // runs before Wait, and ends the monitor
			monitor.Go(func() { reportOutages(ctx, env, cl.Ping) })

			for holders, err := range cl.Watch(ctx, args[0]) {
				if err != nil {
					return err
				}
				if err := printWatched(out, args[0], holders); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	return cmd
}

// reportOutages says on stderr when the leader stops answering and when it answers again, until ctx is done.
// Client.Watch is silent during an outage, which looks the same as a key that does not change.
func reportOutages(ctx context.Context, env *cli.Env, ping func(context.Context) error) {
	wasLost := false
	for {
		if !cli.Sleep(ctx, contactInterval) {
			return
		}
		attempt, cancel := context.WithTimeout(ctx, contactTimeout)
		err := ping(attempt)
		cancel()

		lost := err != nil
		switch now := time.Now().Format(time.TimeOnly); {
		case ctx.Err() != nil: // the ping was cancelled, which says nothing about the leader
		case lost == wasLost: // only changes are reported
		case wasLost:
			env.Warnf("%s: contact with the cluster is restored", now)
		default:
			why := "no reply from the leader"
			if failed, ok := errors.AsType[*client.Error](err); ok && failed.Cause != nil {
				why = failed.Cause.Error()
			}
			env.Warnf("%s: lost contact with the cluster, so the last line may be out of date; retrying: %s", now, why)
		}
		wasLost = lost
	}
}

func printWatched(out *cli.Output, key string, holders client.Holders) error {
	state := struct {
		Time time.Time `json:"time"`
		keyInfo
	}{time.Now().Round(time.Millisecond), newKeyInfo(key, holders)}
	return out.Streamf(state, "%s  %s  %s",
		state.Time.Format(time.TimeOnly), escape.Text(key), describeHolders(holders.List, len(holders.List)))
}
