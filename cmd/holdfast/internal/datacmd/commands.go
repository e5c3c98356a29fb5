// Package datacmd implements the commands that work on a node's data directory.
package datacmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	return []*cobra.Command{newInspect(env), newRecover(env), newReinstate(env), newMigrateLog(env), newRebuildDir(env)}
}

// dataDirGuard adds --cluster-name to a command that changes a data directory. The returned function refuses a
// directory of another cluster, and otherwise returns the cluster's name, which it gets from readName.
func dataDirGuard(env *cli.Env, cmd *cobra.Command, readName func(dir string) (string, error)) func(dir string) (string, error) {
	want := ""
	env.Declare(cmd, settings.New()).String(&want, "cluster-name", "name", "Refuse to use a cluster with any other name")
	cmd.PreRunE = func(*cobra.Command, []string) error { return cli.LoadVariables(env, cmd) }
	return func(dir string) (string, error) {
		name, err := readName(dir)
		if err != nil {
			return "", exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
		}
		if want != "" && name != "" && name != want {
			return "", exit.Errorf(exit.Refused, "%s belongs to cluster %s, not %s: check the directory, --cluster-name and HOLDFAST_CLUSTER_NAME", dir, name, want)
		}
		return name, nil
	}
}

// stoppedClusterName fails if the directory's node is running. An unreadable node.json leaves the name empty, and the
// command itself reports that.
func stoppedClusterName(dir string) (string, error) {
	d, err := cluster.OpenStopped(dir)
	if err != nil {
		return "", err
	}
	defer d.Close()
	return d.ClusterName, nil
}
