package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

func (a *app) newMigrateLog() *cobra.Command {
	to := cluster.LogStoreWAL
	cmd := &cobra.Command{
		Use:     "migrate-log DATA-DIR",
		GroupID: "node",
		Short:   "Convert a stopped node's log to another log store",
		Long: `Convert the log of a stopped node between the "bolt" and "wal" log stores (see
--log-store of "holdfast serve") and verify every entry. Convert one node at a
time; a cluster can mix the two stores. An interrupted conversion changes
nothing, so run it again.`,
		Args: pathArgs("DATA-DIR"),
	}
	t := settings.NewLocal()
	t.Choice(&to, "to", "Log store to convert to", cluster.LogStoreBolt, cluster.LogStoreWAL)
	a.bind(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		m, err := cluster.MigrateLog(cmd.Context(), args[0], to)
		switch {
		case err != nil:
			return failf(ExitFailed, "%v", err)
		case m.From == m.To:
			fmt.Fprintf(a.Out, "%s already uses the %s log store\n", args[0], m.To)
		default:
			fmt.Fprintf(a.Out, "%s: migrated %d log entries from %s to %s; you can restart the node\n", args[0], m.Entries, m.From, m.To)
		}
		return nil
	}
	return cmd
}
