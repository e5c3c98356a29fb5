package operatorcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/backupfile"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/atomicfile"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

func newSnapshotSave(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE|DIR|-",
		Short: "Save a backup of a running cluster's locks",
		Long: `Save a backup of all locks without interrupting the cluster. The backup comes
from the leader, or from a follower if the leader is unreachable. The command retries
until --timeout while it reaches no node that has a leader. If there is still no
leader, the backup comes from the most up-to-date node, but never from one that
has had no leader since it started. If --timeout is given, the command also waits
for nodes that have yet to turn TLS on or off, as during a rollout.

The backup is verified before it replaces FILE. With DIR, the file is named
after the cluster and the time. Missing directories are created; end a new DIR
with a slash. With -, the verified backup goes to standard output and the
summary to standard error; in a pipe, only "set -o pipefail" reveals a failure.
The nodes are then told of the backup, unless it may be stale; see
--backup-max-age of "holdfast serve".

A rebuilt or recovered cluster has a new ID. The last backup with each earlier
ID is never deleted: --keep spares it, and FILE is first renamed to FILE.ID.`,
		Example: "  holdfast snapshot save /var/backups/holdfast/ --keep 48\n  holdfast snapshot save locks.tar",
		Args:    cli.PathArgs("FILE"),
	}
	keep := 0
	o := connect.RetryFlags(env, cmd, 10*time.Second)
	env.Flags(cmd).Int(&keep, "keep", "Keep only this many of the cluster's newest backups in DIR; 0 = all")
	out := cli.OutputFlag(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.AwaitTLSChange = cmd.Flags().Changed("timeout")
		if args[0] == backupfile.Stdio {
			return saveToStdout(cmd.Context(), o, keep, out)
		}
		return saveToPath(cmd.Context(), o, args[0], keep, out)
	}
	return cmd
}

// saveToStdout holds the backup in memory until it is verified, because a container may have no writable
// directory.
func saveToStdout(ctx context.Context, o *adminclient.Client, keep int, out *cli.Output) error {
	if keep > 0 {
		return errKeepNeedsDir(keep)
	}
	if cli.IsTerminal(out.Out) {
		return exit.Usagef("refusing to write an archive to a terminal: redirect standard output, or name a file")
	}
	var archive bytes.Buffer
	m, current, err := o.FetchBackup(ctx, func(s adminclient.NodeStatus) (backup.Manifest, error) {
		archive.Reset()
		if err := o.Download(ctx, s, &archive); err != nil {
			return backup.Manifest{}, err
		}
		m, _, err := backupfile.Verify(s.Address, bytes.NewReader(archive.Bytes()), backupfile.Options{})
		return m, err
	})
	if err != nil {
		return err
	}
	if _, err := archive.WriteTo(out.Out); err != nil {
		return exit.Errorf(exit.Failed, "%v", err)
	}
	if !current {
		out.Warnf("no reachable node has a leader, so the backup may be stale (saved from %s)", m.Node)
	} else {
		o.ReportSaved(ctx, m)
	}
	if out.JSON() {
		return json.NewEncoder(escape.JSONWriter(out.Err)).Encode(m)
	}
	out.Warnf("saved to standard output: %s", backupSummary(m))
	return nil
}

func saveToPath(ctx context.Context, o *adminclient.Client, arg string, keep int, out *cli.Output) error {
	path, inDir, err := saveDestination(arg, keep)
	if err != nil {
		return err
	}
	// Rename straight to the final name: another cluster may be saving into the same directory.
	name := func(backup.Manifest) string { return path }
	if inDir {
		name = func(m backup.Manifest) string {
			return filepath.Join(path, m.Cluster+"-"+m.Taken.Format(backupTime)+".tar")
		}
		removeStaleTemps(path)
	}
	ctx, stop := cli.Interruptible(ctx) // so that an interrupt removes the partial file
	defer stop()
	m, current, err := o.FetchBackup(ctx, func(s adminclient.NodeStatus) (backup.Manifest, error) {
		return saveFrom(ctx, o, out, s, name)
	})
	if err != nil {
		return cmp.Or(cli.Interrupted(ctx), err)
	}
	saved := name(m)
	if !current {
		out.Warnf("no reachable node has a leader, so %s may be stale (saved from %s); no old backups were deleted", saved, m.Node)
	} else {
		o.ReportSaved(ctx, m)
	}
	if current && keep > 0 {
		if err := prune(out, saved, m, keep); err != nil {
			return exit.Errorf(exit.Failed, "%v", err)
		}
	}
	return out.Printf(m, "saved %s: %s", saved, backupSummary(m))
}

// saveDestination resolves the argument of "snapshot save". A path that does not exist yet is a directory
// if it ends with a slash, or if --keep asks for one and it is not named like an archive.
func saveDestination(arg string, keep int) (path string, inDir bool, err error) {
	if arg == "" {
		return "", false, exit.Usagef("the destination is empty: name a file or a directory, or - for standard output")
	}
	path = arg
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real // otherwise the rename would replace the link, which may be /dev/stdout
	}
	switch st, err := os.Stat(path); {
	case err != nil:
		inDir = strings.HasSuffix(path, "/") || (keep > 0 && filepath.Ext(path) != ".tar")
	case st.IsDir():
		inDir = true
	case !st.Mode().IsRegular():
		return "", false, exit.Usagef("%s is not a regular file or a directory: use - to write to standard output", arg)
	}
	if keep > 0 && !inDir {
		return "", false, errKeepNeedsDir(keep)
	}
	return path, inDir, nil
}

func errKeepNeedsDir(keep int) error {
	return exit.Usagef("--keep %d: requires a directory as the destination", keep)
}

func backupSummary(m backup.Manifest) string {
	return fmt.Sprintf("%s from node %s at log index %d (cluster %s)", plural.Count(m.Locks, "lock"), m.Node, m.Index, escape.Text(m.Cluster))
}

const backupTime = "20060102T150405Z"

// tempPattern names a backup until it is complete.
const tempPattern = ".holdfast-*"

// removeStaleTemps deletes temporary files that killed backups left in dir. No backup takes an hour.
func removeStaleTemps(dir string) {
	old, _ := filepath.Glob(filepath.Join(dir, strings.ReplaceAll(tempPattern, "*", "[0-9]*")))
	for _, path := range old {
		if st, err := os.Lstat(path); err == nil && st.Mode().IsRegular() && time.Since(st.ModTime()) > time.Hour {
			_ = os.Remove(path)
		}
	}
}

// saveFrom downloads to a temporary file, verifies it, and then renames it. A backup that may be stale
// never replaces a newer one.
func saveFrom(ctx context.Context, o *adminclient.Client, out *cli.Output, s adminclient.NodeStatus,
	name func(backup.Manifest) string) (m backup.Manifest, err error) {
	dir := filepath.Dir(name(m))
	if err := os.MkdirAll(dir, 0o700); err != nil { // backups contain tokens
		return m, exit.Errorf(exit.Failed, "%v", err)
	}
	f, err := cli.CreateTemp(dir, tempPattern)
	if err != nil {
		return m, exit.Errorf(exit.Failed, "%v", err)
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name()) // already renamed on success
	}()
	if err := o.Download(ctx, s, f); err != nil {
		return m, err
	}
	if _, err = f.Seek(0, io.SeekStart); err == nil {
		m, _, err = backup.Read(f)
	}
	if err == nil && !s.HasLeader() {
		if old, _, err := backupfile.Read(name(m), backupfile.Options{}); err == nil && old.ClusterID == m.ClusterID && old.Index > m.Index {
			return m, adminclient.Errorf(adminclient.ErrUnavailable, "%s: the node has no leader and its state is older than %s; the file was not replaced", s.Address, name(m))
		}
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = moveAside(out, name(m), m)
	}
	if err == nil {
		err = os.Rename(f.Name(), name(m))
	}
	if err != nil {
		return m, exit.Errorf(exit.Failed, "%s: %v", name(m), err)
	}
	_ = atomicfile.SyncDir(dir) // before older backups are deleted; not every file system supports it
	return m, nil
}
