package datacmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/datadir"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// recoverOptions are the flags of "holdfast recover".
type recoverOptions struct {
	backupFile string
	empty      bool
	peerAddr   string
	pause      recoveryPause
	guard      *nameGuard
}

func newRecover(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover {DATA-DIR | --from-backup FILE | --empty} NEW-DIR",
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
has the same cluster ID and a higher log index, use --from-backup instead.

A client may still hold a lock that was lost, so the new cluster grants nothing
for the longest lease plus a minute, or until an earlier pause has ended. If the
node has diverged or is superseded, 24h counts as the longest lease. "holdfast
pause" changes or ends the pause once the cluster runs.

If no node survives, give --from-backup in place of DATA-DIR, or --empty if there
is no backup either. Run that on one host only. The node's ID, address, cluster
name and log store then come from its settings: the variables of "holdfast serve",
and the file in HOLDFAST_CONFIG or else /etc/holdfast/holdfast.yaml. The pause
lasts for their max-lease plus a minute. A backup whose locks exceed the node's
memory budget by more than a tenth is refused.

No file in DATA-DIR is modified, and NEW-DIR may be inside it. Set NEW-DIR as
--data-dir on all nodes, so that none of them has to give up its old data.

Make sure that the lost nodes stay down or start with
empty directories: with their old data they would form a second cluster. Start
this node with NEW-DIR. Once it is the leader, start the others with empty
directories and --join-only; they join automatically.

Given DATA-DIR, the command also asks the other members whether they have a
leader, with the peer certificate of this machine's node, and warns if they do.
Beside a leader, a node with NEW-DIR serves no clients. To rehearse on a copy,
pass another --peer-addr, and list only that address in the node's --peers.

If you run this command as root, give NEW-DIR to the user that runs the node.`,
		Example: `  holdfast recover /var/lib/holdfast /var/lib/holdfast/recovered &&
  chown -R holdfast: /var/lib/holdfast/recovered
  holdfast recover --from-backup locks.tar /var/lib/holdfast/recovered`,
	}
	var o recoverOptions
	flags := env.Flags(cmd)
	flags.String(&o.backupFile, "from-backup", "file", "Take the locks from this backup, which may be gzipped; - is standard input")
	flags.Bool(&o.empty, "empty", "Start without any lock, if there is neither a survivor nor a backup")
	flags.String(&o.peerAddr, "peer-addr", "host:port", "Address at which the other nodes will reach this one; defaults to its address in DATA-DIR, or else in its settings")
	readPause := pauseFlags(flags)
	o.guard = newNameGuard(env, cmd)

	cmd.Args = func(cmd *cobra.Command, args []string) error {
		hasBackup := flags.FromFlag("from-backup")
		switch {
		case hasBackup && o.empty:
			return exit.Usagef("--empty is for a cluster without a backup: leave it out to use --from-backup")
		case hasBackup || o.empty:
			return cli.PathArgs("NEW-DIR")(cmd, args)
		}
		return cli.PathArgs("DATA-DIR", "NEW-DIR")(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if o.peerAddr != "" {
			o.peerAddr, err = tcp.NormalizeEndpoint(o.peerAddr, tcp.DefaultPeerPort)
			if err != nil {
				return exit.Usagef("--peer-addr: %v", err)
			}
		}
		o.pause, err = readPause()
		if err != nil {
			return err
		}

		if o.empty || o.backupFile != "" {
			return o.withoutSurvivor(cmd.Context(), env, args[0])
		}
		return o.fromSurvivor(cmd.Context(), env, args[0], args[1])
	}
	return cmd
}

func (o *recoverOptions) fromSurvivor(ctx context.Context, env *cli.Env, oldDir, newDir string) error {
	if _, err := o.guard.checkDir(oldDir, stoppedClusterName); err != nil {
		return err
	}
	if err := refuseExisting(env, oldDir, newDir); err != nil {
		return err
	}
	pause := o.pause
	isOutdated := warnIfOutdated(env, oldDir)
	if isOutdated {
		pause.unseenLease = fsm.MaxExtendedLease
	}

	syscall.Umask(0o077) // same as serve
	r, err := cluster.Recover(oldDir, newDir, o.peerAddr, pause.length)
	if err != nil {
		return exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
	}

	fmt.Fprintf(env.Out, `created %s: node %s of cluster %s at log index %d, with %s
from %s: %s
Start the node with this directory. Once it is the leader, start the lost nodes with empty
directories and --join-only. Never start them with their old data.
`, escape.Text(newDir), r.NodeID, escape.Text(r.ClusterName), r.Index, plural.Count(r.Locks, "lock"),
		escape.Text(oldDir), describeData(r))
	pause.print(env.Out, r)
	reportMembers(ctx, env, oldDir)
	return nil
}

// refuseExisting fails if newDir exists, and prints what it and the other data directories hold.
func refuseExisting(env *cli.Env, oldDir, newDir string) error {
	if _, err := os.Lstat(newDir); err != nil {
		return nil // Recover reports any other error
	}
	if isEmptyDir(newDir) {
		return exit.Errorf(exit.Failed, "%s already exists, so nothing was changed. It has no data: repeat the command with a new "+
			"directory inside it as NEW-DIR, such as %s, and make that the node's data-dir",
			escape.Text(newDir), escape.Text(filepath.Join(newDir, "recovered")))
	}

	dirs := append([]string{filepath.Clean(oldDir)}, datadir.Nested(oldDir)...)
	newDir = filepath.Clean(newDir)
	if !slices.Contains(dirs, newDir) {
		dirs = append(dirs, newDir)
	}
	printDirectories(env, dirs)

	// Never advise a start from newDir. Even an unused one may come from an abandoned recovery, and lack later locks.
	return exit.Errorf(exit.Failed, "%s already exists, so nothing was changed, and this run has stored no pause. "+
		"To recover again, stop all nodes, recover from the directory that clients were last served from, "+
		"and choose another NEW-DIR. A later write does not prove that a directory has the locks: "+
		"its node may have been started empty", escape.Text(newDir))
}

// isEmptyDir reports whether dir is a directory with no more in it than a new file system has.
func isEmptyDir(dir string) bool {
	entries, err := os.ReadDir(dir)
	isData := func(e os.DirEntry) bool { return e.Name() != "lost+found" }
	return err == nil && !slices.ContainsFunc(entries, isData)
}
