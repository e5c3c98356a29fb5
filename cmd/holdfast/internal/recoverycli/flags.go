// Package recoverycli holds what "cluster.sh recover" and "holdfast recover-pods" share on the operator's machine: the
// flags, the questions, the backup files and the exit codes.
package recoverycli

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/recovery"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// Flags are those of every recovery.
type Flags struct {
	request    recovery.Request
	backupFile string
	sourceFile string
}

// Declare adds the flags to t.
func (f *Flags) Declare(t *settings.Table) {
	r := &f.request
	t.List(&r.Lost, "lost", "node,...", "Nodes whose data is gone for good")
	t.List(&r.Reverted, "reverted", "node,...", "Nodes whose data must not be used, as after a revert to a snapshot")
	t.String(&f.backupFile, "backup", "file", "Your last backup; refuse if it is newer than the nodes' data")
	t.String(&f.sourceFile, "from-backup", "file", "Rebuild from this backup, if no node has data that is as new")
	t.Bool(&r.Empty, "empty", "Rebuild without any lock, if no node has data and there is no backup")
	t.String(&r.LostDir, "lost-dir", "dir", "With --from-backup or --empty, the data-dir of an earlier such rebuild, if its data is gone for good")
	t.Time(&r.Until, "no-grants-until", "End the pause at this time, and not after the longest lease")
	t.Bool(&r.NoPause, "no-pause", "Grant at once, even keys that lost grants still hold")
	t.Bool(&r.Confirmed, "yes", "Confirm the precautions and the plan, and ask no questions")
}

// Rebuilds reports whether --from-backup or --empty is set.
func (f *Flags) Rebuilds() bool { return f.sourceFile != "" || f.request.Empty }

// Check fails if the flags contradict each other.
func (f *Flags) Check() error {
	if f.request.NoPause && !f.request.Until.IsZero() {
		return exit.Usagef("--no-pause contradicts --no-grants-until: give one of them")
	}
	if f.request.Empty && (f.sourceFile != "" || f.backupFile != "") {
		return exit.Usagef("--empty is for a cluster without a backup: leave it out, and name the backup in --from-backup")
	}
	if f.request.LostDir != "" && !f.Rebuilds() {
		return exit.Usagef("--lost-dir needs --from-backup or --empty: leave it out, and name lost nodes in --lost")
	}
	return nil
}

// Resolve returns the request for a cluster with the given name, which is empty if it is unknown, and nodes.
func (f *Flags) Resolve(cluster string, ids []string) (recovery.Request, error) {
	r := f.request
	for _, id := range slices.Concat(r.Lost, r.Reverted) {
		if !slices.Contains(ids, id) {
			return r, exit.Usagef("unknown node %q: use any of %s", id, strings.Join(ids, ", "))
		}
	}
	if f.backupFile != "" {
		b, err := readBackupOf(cluster, f.backupFile, io.Discard)
		if err != nil {
			return r, exit.Usagef("--backup: %v", err)
		}
		r.Backups = append(r.Backups, b)
	}
	if r.Empty {
		b, err := standInBackup(cluster)
		r.FromBackup = &b
		return r, err
	}
	if f.sourceFile != "" {
		var archive bytes.Buffer // a scheduled job may replace the file before it is sent
		b, err := readBackupOf(cluster, f.sourceFile, &archive)
		if err != nil {
			return r, exit.Usagef("--from-backup: %v", err)
		}
		b.Archive = archive.Bytes()
		r.FromBackup = &b
	}
	return r, nil
}

// Exit gives the result of a recovery its exit code.
func Exit(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(recovery.Refusal)):
		return exit.Configf("%v", err)
	}
	return exit.Errorf(exit.Failed, "%v; fix the cause, and repeat the command", err)
}
