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

// nameGuard is the --cluster-name of a command that changes or writes a data directory.
type nameGuard struct{ want string }

func newNameGuard(env *cli.Env, cmd *cobra.Command) *nameGuard {
	g := &nameGuard{}
	env.Declare(cmd, settings.New()).String(&g.want, "cluster-name", "name", "Refuse to use a cluster with any other name")
	cmd.PreRunE = func(*cobra.Command, []string) error { return cli.LoadVariables(env, cmd) }
	return g
}

// check refuses a subject that belongs to another cluster. An empty name is unknown, and passes.
func (g *nameGuard) check(subject, name string) error {
	if g.want != "" && name != "" && name != g.want {
		return exit.Errorf(exit.Refused, "%s belongs to cluster %s, not %s: check that you mean it, or correct --cluster-name or HOLDFAST_CLUSTER_NAME", subject, name, g.want)
	}
	return nil
}

// checkDir refuses a directory of another cluster, and otherwise returns the cluster's name, which it gets from readName.
func (g *nameGuard) checkDir(dir string, readName func(dir string) (string, error)) (string, error) {
	name, err := readName(dir)
	if err != nil {
		return "", exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
	}
	return name, g.check(dir, name)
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
