package datacmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func newMigrateLog(env *cli.Env) *cobra.Command {
	to := cluster.LogStoreWAL
	cmd := &cobra.Command{
		Use:   "migrate-log DATA-DIR",
		Short: "Convert a stopped node's log to another log store",
		Long: `Convert the log of a stopped node between the "bolt" and "wal" log stores (see
--log-store of "holdfast serve") and verify every entry. Convert one node at a
time; a cluster can mix the two stores. An interrupted conversion changes
nothing, so run it again.`,
		Args: cli.PathArgs("DATA-DIR"),
	}
	env.Flags(cmd).Choice(&to, "to", "Log store to convert to", cluster.LogStoreBolt, cluster.LogStoreWAL)
	guard := newNameGuard(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := guard.checkDir(args[0], stoppedClusterName)
		if err != nil {
			return err
		}
		dir := escape.Text(args[0])
		of := escape.Text(name)
		m, err := cluster.MigrateLog(cmd.Context(), args[0], to)
		switch {
		case err != nil:
			return exit.Errorf(exit.Failed, "%v", err)
		case m.From == m.To:
			fmt.Fprintf(env.Out, "%s already uses the %s log store (cluster %s)\n", dir, m.To, of)
		default:
			fmt.Fprintf(env.Out, "%s: migrated %d log entries from %s to %s (cluster %s); you can restart the node\n", dir, m.Entries, m.From, m.To, of)
		}
		return nil
	}
	return cmd
}
