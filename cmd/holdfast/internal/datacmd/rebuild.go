package datacmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/backupfile"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/servecmd"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// rebuild writes a new data directory without a survivor.
type rebuild struct {
	node     cluster.Config // see cluster.Rebuild
	maxLease time.Duration  // what the lost cluster allowed
	pause    recoveryPause
}

// write creates the directory, and returns the pause that it has stored.
func (r rebuild) write(m backup.Manifest, table *fsm.Table) (recoveryPause, error) {
	// A backup has not seen the leases that were first used after it.
	pause := r.pause
	pause.unseenLease = max(r.maxLease, m.LongestLease())

	syscall.Umask(0o077) // same as serve
	if err := cluster.Rebuild(r.node, m, table, pause.length(leasesOf(m))); err != nil {
		return pause, exit.Errorf(exit.Failed, "%s", exit.OneLine(err))
	}
	return pause, nil
}

// leasesOf returns what a recoveryPause needs to know of a backup.
func leasesOf(m backup.Manifest) cluster.Recovered {
	return cluster.Recovered{LongestLease: m.LongestLease(), PauseLeft: m.PauseLeft()}
}

// withoutSurvivor is "holdfast recover" with --from-backup or --empty. The node is that of this machine.
func (o *recoverOptions) withoutSurvivor(ctx context.Context, env *cli.Env, newDir string) error {
	node, limits, err := servecmd.LocalSettings(ctx, env)
	if err != nil {
		return err
	}
	if err := o.guard.check("this machine's node", node.ClusterName); err != nil {
		return err
	}
	if err := refuseExisting(env, newDir, newDir); err != nil {
		return err
	}

	m, table := cluster.NoBackup(node.ClusterName)
	source := "without a backup"
	if !o.empty {
		m, table, err = loadBackupFor(env, o.backupFile, node.ClusterName, limits.MemoryBudget)
		if err != nil {
			return err
		}
		source = "from a backup of " + m.Taken.UTC().Format(time.RFC3339)
	}

	node.DataDir = newDir
	node.AdvertisePeerAddr = cmp.Or(o.peerAddr, ownPeerAddr(node))
	pause, err := rebuild{node: node, maxLease: limits.MaxLease, pause: o.pause}.write(m, table)
	if err != nil {
		return err
	}

	fmt.Fprintf(env.Out, `created %s: node %s of cluster %s at %s, with %s, %s
Do this on no other host. Start this node with this directory. Once it is the leader, start the
others with empty directories and --join-only. Never start them with their old data.
`, escape.Text(newDir), node.NodeID, escape.Text(m.Cluster), escape.Text(node.AdvertisePeerAddr), plural.Count(table.Len(), "lock"), source)
	pause.print(env.Out, leasesOf(m))

	// Without a backup, nothing tells which leases the clients use.
	shorter := fsm.PauseAfterLoss(m.LongestLease(), m.PauseLeft())
	if !o.empty && !pause.isChosen && shorter < pause.length(leasesOf(m)) {
		fmt.Fprintln(env.Out, adminapi.ShorterPauseAdvice("holdfast", shorter, m.LongestLease()))
	}
	return nil
}

// loadBackupFor reads a backup, unless it is of another cluster, or its locks do not fit in the node's memory budget.
// With such a table, the new cluster would answer every request for a lock with Busy.
func loadBackupFor(env *cli.Env, file, clusterName string, budget int) (backup.Manifest, *fsm.Table, error) {
	// The limit also keeps this process alive in a container that has only the node's memory.
	m, table, err := backupfile.Load(env, file, backupfile.Options{MaxTableBytes: backup.RestoreLimit(budget)})
	isTooLarge := errors.Is(err, fsm.ErrSnapshotTooLarge)
	switch {
	case err != nil && !isTooLarge:
		return m, nil, err
	case m.Cluster != clusterName:
		return m, nil, exit.Errorf(exit.Refused, "the backup is of cluster %s, but this machine's node belongs to %s: "+
			"use another backup, or correct the node's cluster-name", m.Cluster, clusterName)
	case isTooLarge:
		return m, nil, exit.Errorf(exit.Refused, "the backup's %d locks do not fit in the memory budget of %s, so nothing was changed: "+
			"give the nodes more memory (see --memory-budget). If this machine's node will start with a larger budget, "+
			"as from a flag, give that budget to this command in %s", m.Locks, bytesize.Format(budget), servecmd.MemoryBudgetVariable)
	}
	return m, table, nil
}

// ownPeerAddr returns the node's entry in --peers, which valid settings have.
func ownPeerAddr(node cluster.Config) string {
	own := slices.IndexFunc(node.Peers, func(p cluster.Peer) bool { return p.ID == node.NodeID })
	return node.Peers[own].Addr
}

// newRebuildDir returns the hidden command that "cluster.sh recover" and "holdfast recover-pods" run. It is
// "holdfast recover --from-backup -" for a host or a pod that may lack the node's settings, and prints nothing.
// Its caller has compared the backup with the nodes.
func newRebuildDir(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:    "rebuild-dir NEW-DIR NODE PEER-ADDR",
		Hidden: true,
		Args:   cli.ExactArgs("NEW-DIR", "NODE", "PEER-ADDR"),
	}
	r := rebuild{node: cluster.DefaultConfig(), maxLease: fsm.MaxExtendedLease}
	flags := env.Flags(cmd)
	readPause := pauseFlags(flags)
	flags.Choice(&r.node.LogStore, "log-store", "Log store of the directory", cluster.LogStoreWAL, cluster.LogStoreBolt)
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		r.node.DataDir = args[0]
		r.node.NodeID = args[1]
		r.node.AdvertisePeerAddr, err = tcp.NormalizeEndpoint(args[2], tcp.DefaultPeerPort)
		if err != nil {
			return exit.Usagef("PEER-ADDR: %v", err)
		}
		r.pause, err = readPause()
		if err != nil {
			return err
		}

		m, table, err := backupfile.Load(env, backupfile.Stdio, backupfile.Options{})
		if err != nil {
			return err
		}
		_, err = r.write(m, table)
		return err
	}
	return cmd
}
