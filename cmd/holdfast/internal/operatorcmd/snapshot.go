package operatorcmd

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/backupfile"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/table"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

func newSnapshot(env *cli.Env) *cobra.Command {
	return parent("snapshot", "Back up and restore the locks", `Back up and restore the locks.

A backup is a tar archive that contains a point-in-time copy of the locks and
tokens, a manifest, and the SHA-256 checksums of both. Keep it private: its
tokens are enough to release the locks. "inspect" and "restore" also accept a
backup that is compressed with gzip.`,
		newSnapshotSave(env), newSnapshotInspect(env), newSnapshotRestore(env))
}

func newSnapshotInspect(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect FILE|-",
		Short: "Verify a backup and show its manifest",
		Long:  "Verify a backup and show its manifest. With -, it is read from standard input.",
		Args:  cli.PathArgs("FILE"),
	}
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		m, _, err := backupfile.Load(env, args[0], backupfile.Options{})
		if err != nil {
			return err
		}
		t := table.New("cluster", escape.Text(m.Cluster))
		t.Add("cluster id", m.ClusterID)
		t.Add("taken", fmt.Sprintf("%s, from node %s, holdfast %s", m.Taken.Format(time.RFC3339), m.Node, m.Version))
		t.Add("log index", m.Index)
		t.Add("locks", m.Locks)
		t.Add("last token", m.LastToken)
		t.Add("longest lease", m.LongestLease())
		if m.PauseLeft() > 0 {
			t.Add("pause left", m.PauseLeft())
		}
		return out.Print(m, t.Lines(0)...)
	}
	return cmd
}

func newSnapshotRestore(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|-",
		Short: "Restore a backup into a running cluster",
		Long: `Restore the locks in a backup into a running cluster, atomically. Each restored
lock gets a full lease, and a delayed release its full delay. A key that is
currently held keeps its holders, and holders from the backup are added only if
its limit allows. All future tokens are higher than any in the backup.

If the backup is from another cluster ID, or is ahead of this cluster's log, a
client may hold a lock that is newer than the backup. The restore then first
pauses grants for --max-lease plus a minute, which is 24h1m by default. A longer
lease in the backup, or an earlier pause, can prolong that. The result says when
the pause ends, and how to shorten it safely. Add --no-pause for a clone or a
drill, where no such client exists.

In a new cluster that has not granted any lock yet, the locks keep their tokens
and their holders can renew them. In any other cluster, which includes one from
"holdfast recover", a key may have been granted again since the backup. The
locks then get new tokens that no client has, and only block other clients for
one lease.

Restoring a backup again is safe, such as after an unknown outcome: a lock that
is already present stays as it is.

A corrupt backup, or one from a cluster with a different name, is rejected
before anything changes. With -, the backup is read from standard input.`,
		Args: cli.PathArgs("FILE"),
	}
	var noPause bool
	env.Flags(cmd).Bool(&noPause, "no-pause", "Do not pause grants, even if jobs may hold locks that the backup lacks")
	return change(env, cmd, func(ctx context.Context, o *adminclient.Client, args []string) (done adminapi.Changed, err error) {
		var archive bytes.Buffer
		if _, _, err := backupfile.Load(env, args[0], backupfile.Options{Archive: &archive}); err != nil {
			return done, err
		}
		return o.Restore(ctx, archive.Bytes(), !noPause)
	})
}
