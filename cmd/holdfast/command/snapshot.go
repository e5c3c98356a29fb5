package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
)

func (a *app) newSnapshot() *cobra.Command {
	return parent("snapshot", "cluster", "Back up and restore the locks", `Back up and restore the locks.

A backup is a tar archive that contains a point-in-time copy of the locks and
tokens, a manifest, and the SHA-256 checksums of both. Keep it private: its
tokens are enough to release the locks.`,
		a.newSnapshotSave(), a.newSnapshotInspect(), a.newSnapshotRestore())
}

func (a *app) newSnapshotSave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save FILE|DIR",
		Short: "Save a backup of a running cluster's locks",
		Long: `Save a backup of all locks without interrupting the cluster. The backup comes
from the leader, or from a follower if the leader is unreachable. If there is no
leader, it comes from the most up-to-date node.

The backup is verified before it replaces FILE. With DIR, the file is named
after the cluster and the time.`,
		Args: pathArgs("FILE"),
	}
	keep := 0
	o, shared := a.adminFlags(cmd)
	t := settings.NewLocal()
	t.Int(&keep, "keep", "Keep only this many of the cluster's newest backups in DIR; 0 = all")
	a.bind(cmd, t)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		path := args[0]
		if real, err := filepath.EvalSymlinks(path); err == nil {
			path = real // otherwise the rename would replace the link, which may be /dev/stdout
		}
		st, err := os.Stat(path)
		inDir := err == nil && st.IsDir()
		if err == nil && !inDir && !st.Mode().IsRegular() {
			return usagef("%s is not a regular file or a directory: save to a file, then copy it", args[0])
		}
		if keep < 0 || keep > 0 && !inDir {
			return usagef("--keep %d: requires a directory as the destination and a count of 0 or more", keep)
		}
		// Rename straight to the final name: another cluster may be saving into the same directory.
		name := func(backup.Manifest) string { return path }
		if inDir {
			name = func(m backup.Manifest) string {
				return filepath.Join(path, m.Cluster+"-"+m.Taken.Format(backupTime)+".tar")
			}
		}
		if inDir {
			removeStaleTemps(path)
		}
		ctx, stop := interruptible(cmd.Context()) // so that an interrupt removes the partial file
		defer stop()
		m, current, err := o.save(ctx, name)
		if err != nil {
			return cmp.Or(interrupted(ctx), err)
		}
		path = name(m)
		if !current {
			fmt.Fprintf(a.Err, "holdfast: no reachable node has a leader, so %s may be stale (saved from %s); no old backups were deleted\n", path, m.Node)
		} else if keep > 0 {
			if err := prune(path, m.Cluster, keep); err != nil {
				return failf(ExitFailed, "%v", err)
			}
		}
		return a.print(*out, m, func() error {
			_, err := fmt.Fprintf(a.Out, "saved %s: %s from node %s at log index %d\n", path, countLocks(m.Locks), m.Node, m.Index)
			return err
		})
	}
	return cmd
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

// prune deletes all but keep of a cluster's backups from the directory of newest, which it always
// keeps.
func prune(newest, cluster string, keep int) error {
	dir := filepath.Dir(newest)
	entries, err := os.ReadDir(dir) // sorted by name, and therefore by time
	if err != nil {
		return err
	}
	var own []string
	for _, e := range entries {
		text, ok := strings.CutPrefix(strings.TrimSuffix(e.Name(), ".tar"), cluster+"-")
		if _, err := time.Parse(backupTime, text); ok && err == nil && strings.HasSuffix(e.Name(), ".tar") {
			own = append(own, filepath.Join(dir, e.Name()))
		}
	}
	// Node clocks differ, so delete backups dated after this one first. Otherwise they would stay until
	// that date, and each new backup would be deleted as soon as it was saved.
	at := slices.Index(own, newest)
	if at < 0 { // another process is pruning this directory
		return nil
	}
	first := append(slices.Clone(own[at+1:]), own[:at]...)
	for _, old := range first[:max(0, len(own)-keep)] {
		if err := os.Remove(old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// save fetches a backup from the best node: the leader, then followers of a leader, then the rest, each
// by highest applied index. A partitioned node has stale state, so current reports whether the source
// was the leader or one of its followers.
func (o *adminClient) save(ctx context.Context, name func(backup.Manifest) string) (m backup.Manifest, current bool, err error) {
	statuses, _ := findLeader(ctx, o.admins)
	err = errNoNodeReachable(statuses)
	statuses = slices.DeleteFunc(statuses, func(s nodeStatus) bool { return s.Status == nil })
	slices.SortStableFunc(statuses, func(a, b nodeStatus) int {
		first := func(x, y bool) int {
			switch {
			case x == y:
				return 0
			case x:
				return -1
			}
			return 1
		}
		return cmp.Or(first(a.isLeader(), b.isLeader()), first(a.hasLeader(), b.hasLeader()), cmp.Compare(b.AppliedIndex, a.AppliedIndex))
	})
	for _, s := range statuses {
		if m, err = saveFrom(ctx, s.Address, name, s.hasLeader()); err == nil {
			return m, s.hasLeader(), nil
		}
		if code, _ := exitStatus(err); code != ExitUnavailable {
			return m, false, err
		}
	}
	return m, false, err
}

// saveFrom downloads to a temporary file, verifies it, and then renames it. A backup that may be stale
// never replaces a newer one.
func saveFrom(ctx context.Context, addr string, name func(backup.Manifest) string, current bool) (m backup.Manifest, err error) {
	f, err := createTemp(filepath.Dir(name(m)), tempPattern)
	if err != nil {
		return m, failf(ExitFailed, "%v", err)
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(f.Name()) // already renamed on success
	}()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	resp, err := sendRequest(ctx, http.MethodGet, addr, "/v1/snapshot", nil, nil)
	if err != nil {
		return m, failf(ExitUnavailable, "%s: %v", addr, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return m, refusedBackup(addr, resp)
	}
	if _, err := io.Copy(f, io.LimitReader(resp.Body, backup.MaxBytes)); err != nil {
		return m, failf(ExitUnavailable, "%s: incomplete backup download: %v", addr, err)
	}
	if _, err = f.Seek(0, io.SeekStart); err == nil {
		m, _, err = backup.Read(f)
	}
	if err == nil && !current {
		if old, _, err := readBackup(name(m)); err == nil && old.ClusterID == m.ClusterID && old.Index > m.Index {
			return m, failf(ExitUnavailable, "%s: the node has no leader and its state is older than %s; the file was not replaced", addr, name(m))
		}
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = os.Rename(f.Name(), name(m))
	}
	if err != nil {
		return m, failf(ExitFailed, "%s: %v", name(m), err)
	}
	return m, nil
}

func refusedBackup(addr string, resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	code := ExitUnavailable
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		code = ExitRefused
	}
	return failf(code, "%s: %s", addr, failureText(text))
}

// readBackup reads and verifies a backup file.
func readBackup(path string) (m backup.Manifest, raw []byte, err error) {
	if raw, err = os.ReadFile(path); err != nil {
		return m, nil, failf(ExitFailed, "%v", err)
	}
	if m, _, err = backup.Read(bytes.NewReader(raw)); err != nil {
		return m, nil, failf(ExitFailed, "%s: %v", path, err)
	}
	return m, raw, nil
}

func (a *app) newSnapshotInspect() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a backup and show its manifest",
		Args:  pathArgs("FILE"),
	}
	out := a.outputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		m, _, err := readBackup(args[0])
		if err != nil {
			return err
		}
		return a.print(*out, m, func() error {
			w := tabwriter.NewWriter(a.Out, 0, 0, 2, ' ', 0)
			fmt.Fprintf(w, "cluster\t%s\ncluster id\t%s\ntaken\t%s, from node %s, holdfast %s\n", m.Cluster, m.ClusterID, m.Taken.Format(time.RFC3339), m.Node, m.Version)
			fmt.Fprintf(w, "log index\t%d\nlocks\t%d\nlast token\t%d\n", m.Index, m.Locks, m.LastToken)
			return w.Flush()
		})
	}
	return cmd
}

func (a *app) newSnapshotRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a backup into a running cluster",
		Long: `Restore the locks in a backup into a running cluster, atomically. Each restored
lock gets a full lease. A key that is currently held stays with its holder, and
all future tokens are higher than any in the backup.

In a new cluster that has not granted any lock yet, the locks keep their tokens
and their holders can renew them. In any other cluster a key may have been
granted again since the backup, so the locks get new tokens that no client has.
They then only block other clients for one lease.

A corrupt backup, or one from a cluster with a different name, is rejected
before anything changes.`,
		Args: pathArgs("FILE"),
	}
	o, shared := a.leaderFlags(cmd)
	out := a.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := a.loadAdmins(shared, &o.admins); err != nil {
			return err
		}
		_, raw, err := readBackup(args[0])
		if err != nil {
			return err
		}
		done, err := o.send(cmd.Context(), "/v1/snapshot/restore", "application/x-tar", raw, 10*time.Minute)
		if err != nil {
			return err
		}
		return a.printChange(*out, done)
	}
	return cmd
}

// failureText returns the error message in a response body.
func failureText(body []byte) string {
	var f struct{ Error string }
	if err := json.Unmarshal(body, &f); err != nil || f.Error == "" {
		return strings.TrimSpace(string(body))
	}
	return f.Error
}
