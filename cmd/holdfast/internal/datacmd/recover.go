package datacmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

func newRecover(env *cli.Env) *cobra.Command {
	var addr, pauseText string
	var noPause bool
	cmd := &cobra.Command{
		Use:   "recover DATA-DIR NEW-DIR",
		Short: "Force a new cluster from one node after permanent loss of quorum",
		Long: `Create NEW-DIR from the data directory of a stopped node. In NEW-DIR the node is
a single-member cluster with all the locks and tokens that it had. Use this only
if a majority of the nodes is permanently lost. If a majority can be restarted,
restart it instead. After "holdfast setup", use "cluster.sh recover", and on
Kubernetes "holdfast recover-pods". Each runs the whole procedure.

Writes that the other nodes acknowledged but this node had not received are
lost. If several nodes survive, choose the one whose last log entry has the
highest term, then the highest index; "holdfast inspect --entries 1" shows both.
Every lease and delayed release restarts, and tokens keep increasing. If a backup
has the same cluster ID and a higher log index, restore that instead.

A client may still hold a lock that was lost, so the new cluster grants nothing
for the longest lease plus a minute, or until an earlier pause has ended. If the
node has diverged or is superseded, 24h counts as the longest lease. "holdfast
pause" changes or ends the pause once the cluster runs.

No file in DATA-DIR is modified, and NEW-DIR may be inside it. Set NEW-DIR as
--data-dir on all nodes, so that none of them has to give up its old data.

Make sure that the lost nodes stay down or start with
empty directories: with their old data they would form a second cluster. Start
this node with NEW-DIR. Once it is the leader, start the others with empty
directories and --join-only; they join automatically.

The command also asks the other members whether they have a leader, with the
peer certificate of this machine's node. If they do, it warns, and a node that is
started with NEW-DIR in this node's place serves no clients. To rehearse on a copy,
pass another --peer-addr, and list only that address in the node's --peers.

If you run this command as root, give NEW-DIR to the user that runs the node.`,
		Example: `  holdfast recover /var/lib/holdfast /var/lib/holdfast/recovered &&
  chown -R holdfast: /var/lib/holdfast/recovered`,
		Args: cli.PathArgs("DATA-DIR", "NEW-DIR"),
	}
	flags := env.Flags(cmd)
	flags.String(&addr, "peer-addr", "host:port", "Address at which the other nodes will reach this one; defaults to its previous address")
	flags.String(&pauseText, "pause", "duration", "Grant no new lock for this long, and not for the longest lease")
	flags.Bool(&noPause, "no-pause", "Grant at once, even keys that lost grants still hold")
	checkCluster := dataDirGuard(env, cmd, stoppedClusterName)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if addr != "" {
			if addr, err = tcp.NormalizeEndpoint(addr, tcp.DefaultPeerPort); err != nil {
				return exit.Usagef("--peer-addr: %v", err)
			}
		}
		pause, err := choosePause(pauseText, flags.FromFlag("pause"), noPause)
		if err != nil {
			return err
		}
		if _, err := checkCluster(args[0]); err != nil {
			return err
		}
		if err := refuseExisting(env, args[0], args[1]); err != nil {
			return err
		}
		pause.isOutdated = warnIfOutdated(env, args[0])
		syscall.Umask(0o077) // same as serve
		r, err := cluster.Recover(args[0], args[1], addr, pause.length)
		if err != nil {
			return exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
		}
		fmt.Fprintf(env.Out, `created %s: node %s of cluster %s at log index %d, with %s
from %s: %s
Start the node with this directory. Once it is the leader, start the lost nodes with empty
directories and --join-only. Never start them with their old data.
`, escape.Text(args[1]), r.NodeID, escape.Text(r.ClusterName), r.Index, plural.Count(r.Locks, "lock"),
			escape.Text(args[0]), describeData(r))
		pause.print(env.Out, r)
		reportMembers(cmd.Context(), env, args[0])
		return nil
	}
	return cmd
}

// refuseExisting fails if newDir exists, and prints what it and the other data directories hold.
func refuseExisting(env *cli.Env, oldDir, newDir string) error {
	if _, err := os.Lstat(newDir); err != nil {
		return nil // Recover reports any other error
	}
	dirs := append([]string{filepath.Clean(oldDir)}, datadir.Nested(oldDir)...)
	newDir = filepath.Clean(newDir)
	if !slices.Contains(dirs, newDir) {
		dirs = append(dirs, newDir)
	}
	printDirectories(env, dirs)
	return exit.Errorf(exit.Failed, "%s already exists, so nothing was changed. If an earlier run created it, start the node with it. "+
		"To recover again, stop all nodes, recover from the directory that clients were last served from, "+
		"and choose another NEW-DIR. A later write does not prove that a directory has the locks: "+
		"its node may have been started empty", escape.Text(newDir))
}
