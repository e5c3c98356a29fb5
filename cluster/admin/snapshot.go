package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/bytesize"
	"github.com/holdfast-lock/holdfast/internal/sleep"
)

const (
	restorePath = "/v1/snapshot/restore"
	backupType  = "application/x-tar"
	// backupTimeout limits the transfer of a backup to or from a node.
	backupTimeout = 10 * time.Minute
)

// save streams a backup of this node's applied state. It signals a failure by aborting the connection;
// every reader of backups rejects a truncated one.
func (h *handler) save(w http.ResponseWriter, r *http.Request) {
	node := h.cfg.Node.Status()
	if node.ClusterID == "" {
		writeError(w, http.StatusServiceUnavailable, "%s has not joined a cluster yet: there is nothing to back up", node.NodeID)
		return
	}
	if node.Replaying {
		writeError(w, http.StatusServiceUnavailable, "%s has not replayed its log since it started, which needs a leader, "+
			"so a backup would lack locks: start the other nodes and try again; if they are lost for good, "+
			`keep your existing backups, stop this node and use "holdfast recover"`, node.NodeID)
		return
	}

	select {
	case h.saving <- struct{}{}:
		defer func() { <-h.saving }()
	default:
		writeError(w, http.StatusServiceUnavailable, "%s is already sending a backup: try again, or use another node", node.NodeID)
		return
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(backupTimeout))
	w.Header().Set("Content-Type", backupType)
	if r.Method == http.MethodHead {
		return
	}

	view := h.cfg.Locks.Freeze()
	defer view.Release()
	m := backup.Manifest{Version: h.cfg.Version, Cluster: node.ClusterName, Node: node.NodeID, Taken: time.Now(), Origin: node.Origin}
	if err := backup.Write(w, m, view); err != nil {
		h.cfg.Logger.Warn("failed to send backup", "to", r.RemoteAddr, "reason", err)
		panic(http.ErrAbortHandler)
	}
	h.cfg.Logger.Info("sent backup", "to", r.RemoteAddr, "index", view.Index(), "locks", view.Len())
}

// restore restores a backup, after reading and verifying all of it. Only the leader can restore, and a
// backup is too large to forward, so a follower first has leadership transferred to itself.
func (h *handler) restore(w http.ResponseWriter, r *http.Request) {
	who, ok := h.authorize(w, r, backupType)
	if !ok {
		return
	}
	cmd := command{Path: restorePath, Operator: who}
	if reason := h.denyReason(cmd); reason != "" {
		writeError(w, http.StatusForbidden, "%s", reason)
		return
	}

	pause := r.URL.Query().Get("pause")
	if r.URL.Query().Has("pause") && pause != "true" && pause != "false" {
		writeError(w, http.StatusBadRequest, "invalid pause %s: use true or false", printable(pause))
		return
	}

	// A large backup can take longer than the server's usual deadlines.
	end := time.Now().Add(backupTimeout)
	_ = http.NewResponseController(w).SetReadDeadline(end)
	_ = http.NewResponseController(w).SetWriteDeadline(end)
	ctx, cancel := context.WithDeadline(r.Context(), end)
	defer cancel()

	m, table, err := h.readBackup(r.Body)
	if err != nil {
		err = fmt.Errorf("%w: %w", cluster.ErrRefused, err)
	} else if m.Cluster == h.cfg.Node.Status().ClusterName { // Restore rejects another cluster's backup
		if res := h.takeLeadership(ctx, who); res.Code != http.StatusOK {
			writeJSON(w, res.Code, res.Body)
			return
		}
	}

	var done adminapi.Changed
	if err == nil {
		done, err = h.pauseAndRestore(ctx, m, table, pause != "false")
	}
	h.audit(cmd, done, err)

	res := h.changed(done)
	if err != nil {
		res = h.errorResult(err)
	}
	writeJSON(w, res.Code, res.Body)
}

// pauseAndRestore restores a backup on the leader. If mayPause is set, it first protects the grants that the backup lacks.
func (h *handler) pauseAndRestore(ctx context.Context, m backup.Manifest, table *fsm.Table, mayPause bool) (adminapi.Changed, error) {
	note := ""
	res, err := h.cfg.Node.Restore(ctx, m, table, func() (err error) {
		if mayPause {
			note, err = h.pauseForBackup(ctx, m)
		}
		return err
	})
	left := ceilMS(h.cfg.Clients.Stats().PauseLeft)
	return adminapi.Changed{Done: restoreSummary(m, res) + note, PauseLeftMS: &left}, err
}

// readBackup reads a backup, unless its locks would not fit in the memory budget beside the cluster's own.
func (h *handler) readBackup(r io.Reader) (backup.Manifest, *fsm.Table, error) {
	stats := h.cfg.Clients.Stats()
	if stats.MemoryBudget == 0 {
		return backup.Read(r)
	}

	limit := backup.RestoreLimit(stats.MemoryBudget)
	m, table, err := backup.ReadWithin(r, limit)
	tooLargeAlone := errors.Is(err, fsm.ErrSnapshotTooLarge)
	tooLargeTogether := err == nil && stats.MemoryUsed+h.addedBytes(table) > limit
	if tooLargeAlone || tooLargeTogether {
		_, _ = io.Copy(io.Discard, r) // the sender would otherwise miss the response
		return m, nil, fmt.Errorf("the backup's %d locks do not fit in the memory budget of %s, of which %s are in use: "+
			"give the nodes more memory (see --memory-budget)", m.Locks, bytesize.Format(stats.MemoryBudget), bytesize.Format(stats.MemoryUsed))
	}
	return m, table, err
}

// addedBytes estimates the memory that restoring a backup adds. It leaves out the keys that are held, as they
// are after an earlier restore.
func (h *handler) addedBytes(saved *fsm.Table) int {
	if saved.Len() == 0 {
		return saved.Bytes()
	}

	missing := 0
	for g := range saved.Freeze().Grants {
		if _, held := h.cfg.Locks.Lookup(g.Key); !held {
			missing++
		}
	}
	return saved.Bytes() / saved.Len() * missing
}

// takeLeadership asks the leader to transfer leadership to this node, unless this node is the leader.
func (h *handler) takeLeadership(ctx context.Context, who operator) result {
	own := h.cfg.Node.Status()
	if own.Role == cluster.RoleLeader {
		return result{Code: http.StatusOK}
	}

	transferCtx, cancel := context.WithTimeout(ctx, changeTimeout) // the leader may fail in the meantime
	defer cancel()
	res := h.forward(transferCtx, command{Path: transferPath, Change: adminapi.Change{Node: own.NodeID}, Operator: who})
	if res.Code != http.StatusOK {
		return res
	}

	// The old leader may respond before this node has taken over.
	ctx, cancel = context.WithTimeout(ctx, aliveTimeout)
	defer cancel()
	for h.cfg.Node.Status().Role != cluster.RoleLeader {
		if !sleep.For(ctx, 10*time.Millisecond) {
			return h.errorResult(cluster.ErrNotLeader)
		}
	}
	return res
}

// restoreSummary describes the result of a restore in one sentence.
func restoreSummary(m backup.Manifest, res cluster.Restoration) string {
	text := fmt.Sprintf("restored %d of %d locks from the backup of %s", res.Restored, res.Locks, m.Taken.Format(time.RFC3339))
	if res.Present > 0 {
		text += fmt.Sprintf("; %d already present", res.Present)
	}
	if held := res.Locks - res.Restored - res.Present; held > 0 {
		text += fmt.Sprintf("; skipped %d whose keys are currently held", held)
	}

	switch {
	case res.Restored == 0:
	case res.Tokens:
		text += "; their holders have one lease period to renew them"
	default:
		text += "; this cluster may already have granted locks, so the restored ones have new tokens and only block their keys for one lease period"
	}
	return text
}

// backupSaved records that the caller has stored a backup of this cluster. It needs the same
// permission as reading one. Sending one does not count, because the caller may fail to store it.
func (h *handler) backupSaved(w http.ResponseWriter, r *http.Request) {
	if web.FromPage(r) {
		writeError(w, http.StatusForbidden, "requests from web pages are not accepted: use holdfast snapshot save or curl")
		return
	}
	h.lastBackup.Store(time.Now().Unix())
	writeJSON(w, http.StatusOK, struct{}{})
}
