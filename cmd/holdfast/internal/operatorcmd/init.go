package operatorcmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
)

func newInit(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Let empty nodes form a new cluster",
		Long: `Let empty nodes form a new cluster, and wait for its leader. Run this once,
against any one node, after the first start. On a cluster that has formed, it
changes nothing, and exits with 0 once there is a leader.

Nodes that have had data need their volumes, and no init: a new cluster would
grant the keys that jobs still hold. So never run init at each boot or sync.

All initial members must be running and empty. The permission ends with this
command. Nodes with --join-only refuse it. Nodes on loopback, and those with
--join-only=false, form their cluster without it.`,
		Example: `  holdfast init
  docker compose exec n1 /holdfast init`,
		Args: cli.ExactArgs(),
	}
	o, _ := connect.AdminFlags(env, cmd)
	o.Timeout = time.Minute
	env.Flags(cmd).Duration(&o.Timeout, "timeout", "Maximum time to retry while a node or the leader is missing")
	out := cli.OutputFlag(env, cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		done, err := o.Init(cmd.Context())
		if err != nil {
			return err
		}
		return out.Print(done, changeLine(done))
	}
	return cmd
}
