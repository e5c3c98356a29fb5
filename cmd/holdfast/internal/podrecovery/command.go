package podrecovery

import (
	"context"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recoverycli"
)

const help = `Recover a cluster on Kubernetes after a majority of its volumes is lost for good.
The command calls kubectl. It works with the chart and with the manifests.
A node's name is that of its pod.

It examines each volume in a temporary pod, and refuses if the cluster has a leader
or a quorum still has its data. Without --lost and --reverted, it says what it finds.
It saves a backup from each running node, below the current directory.

After one question, it scales the StatefulSet to 0. After a second, it creates a
new data directory from the best survivor's, and starts the pods with data-dir
and join-only. Every lock of the survivor keeps its token. New grants pause until
the lost ones have run out, or until "holdfast pause end". No claim and no data is
deleted. Finally it prints the steps that make the recovery permanent.

With --from-backup, the backup takes the survivor's place, and one machine is
enough. If no volume is left, one unbound or new claim gets the backup.
--empty does the same without a backup, so every lock is lost.

If the command is interrupted, repeat it. On a recovered cluster that has a leader,
a repeat only verifies, and sets the pause if it is given one. The exit
code is 78 if the command refuses.`

// target names the StatefulSet.
type target struct{ context, namespace, name string }

// options are the command's arguments and flags.
type options struct {
	target
	shared   recoverycli.Flags
	replicas int
	givesUp  bool
	image    string // of the workers; empty for the nodes' own
}

// Commands returns the commands of this package.
func Commands(env *cli.Env) []*cobra.Command {
	run := func(ctx context.Context, o options) error {
		cli.CatchSIGPIPE() // Ctrl-C also ends a tee, and the workers must still be deleted
		ctx, stop := cli.Interruptible(ctx)
		defer stop()
		return newSite(ctx, recoverycli.NewConsole(ctx, env), kubectl{o.target, env.Environ}, o).run()
	}
	return []*cobra.Command{newCommand(env, run)}
}

func newCommand(env *cli.Env, run func(context.Context, options) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "recover-pods NAMESPACE/STATEFULSET",
		Short:   "Recover a cluster on Kubernetes after permanent loss of quorum",
		Long:    help,
		Example: "  holdfast recover-pods holdfast/holdfast --context prod --lost holdfast-1,holdfast-2",
		Args:    checkArgs,
	}
	var o options
	t := env.Flags(cmd)
	t.String(&o.context, "context", "name", "Context in the kubeconfig; required, because the current one may be another cluster")
	o.shared.Declare(t)
	t.String(&o.image, "image", "name", "With --from-backup or --empty, the image that writes the new data directory, in place of that of the nodes")
	t.Int(&o.replicas, "replicas", "Number of nodes, if something else has scaled the StatefulSet to 0")
	t.Bool(&o.givesUp, "give-up", "Start the stopped nodes with their old data instead")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.namespace, o.name, _ = strings.Cut(args[0], "/")
		if o.context == "" {
			return exit.Usagef(`--context is required, so that no other cluster is stopped: "kubectl config get-contexts" lists the names`)
		}
		if o.image != "" && !o.shared.Rebuilds() {
			return exit.Usagef("--image needs --from-backup or --empty, and does not change the image of the nodes: leave it out")
		}
		if err := o.shared.Check(); err != nil {
			return err
		}
		return run(cmd.Context(), o)
	}
	return cmd
}

var targetPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*/[a-z0-9][a-z0-9.-]*$`)

func checkArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 0 && !targetPattern.MatchString(args[0]):
		return exit.Usagef(`%q is not NAMESPACE/STATEFULSET, as in holdfast/holdfast: "kubectl get statefulsets -A" lists both`, args[0])
	case len(args) > 1:
		return exit.Usagef("unexpected %q: name the pods in a flag and with commas, as in --lost holdfast-1,holdfast-2", args[1])
	}
	return cli.ExactArgs("NAMESPACE/STATEFULSET")(cmd, args)
}
