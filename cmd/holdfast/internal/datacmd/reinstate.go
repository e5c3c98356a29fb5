package datacmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func newReinstate(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reinstate [DATA-DIR]",
		Short: "Let a superseded node return to its own cluster",
		Long: `Delete the file SUPERSEDED from a node's data directory, and change nothing else.
Use this only if the cluster that the node gave way to is the mistake, and follow
"Two clusters" in the manual: locks that were granted there may still be held.

The node may be running. It stays superseded until it restarts, and gives way
again if the other cluster still has a leader then. DATA-DIR defaults to that of
this machine's or this container's node.`,
		Example: "  sudo holdfast reinstate\n  kubectl -n holdfast exec holdfast-0 -- /holdfast reinstate",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return cli.PathArgs("DATA-DIR")(cmd, args)
		},
	}
	guard := newNameGuard(env, cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		dir := namedOrLocalDir(env, args)
		if dir == "" {
			return exit.Usagef("found no node's settings on this machine: name its data directory")
		}
		name, err := guard.checkDir(dir, datadir.ClusterName)
		if err != nil {
			return err
		}

		subject := escape.Text(fmt.Sprintf("%s (cluster %s)", dir, name))
		switch err := os.Remove(filepath.Join(dir, datadir.Superseded)); {
		case errors.Is(err, fs.ErrNotExist):
			fmt.Fprintf(env.Out, "%s is not marked as superseded, so nothing was changed\n", subject)
		case err != nil:
			return exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
		default:
			fmt.Fprintf(env.Out, "reinstated %s: restart the node once the other cluster has stopped\n", subject)
		}
		return nil
	}
	return cmd
}

// namedOrLocalDir returns the directory in args, or else that of this machine's node, or "" if there is none.
func namedOrLocalDir(env *cli.Env, args []string) string {
	if len(args) > 0 {
		return args[0]
	}
	if env.LocalNode == nil {
		return ""
	}
	if node := env.LocalNode(); node != nil {
		return node.DataDir
	}
	return ""
}
