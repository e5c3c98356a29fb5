package command

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

// dataDirGuard adds --cluster-name to a command that changes the data directory of a stopped node. The
// returned function refuses a directory of another cluster, and otherwise returns the cluster's name.
func (a *app) dataDirGuard(cmd *cobra.Command) func(dir string) (string, error) {
	want := ""
	t := settings.New()
	t.String(&want, "cluster-name", "name", "Refuse to use a cluster with any other name")
	a.bind(cmd, t)
	return func(dir string) (string, error) {
		d, err := cluster.OpenStopped(dir)
		if err != nil {
			return "", failf(ExitFailed, "%s", oneLine(err))
		}
		defer d.Close()
		// An unreadable node.json leaves the name empty. The command itself reports that.
		if want != "" && d.ClusterName != "" && d.ClusterName != want {
			return "", failf(ExitRefused, "%s belongs to cluster %s, not %s: check the directory, --cluster-name and HOLDFAST_CLUSTER_NAME", dir, d.ClusterName, want)
		}
		return d.ClusterName, nil
	}
}
