package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

const pausePath = "/v1/pause"

// pause replaces the cluster's pause, or ends it.
func (h *handler) pause(ctx context.Context, cmd command) (adminapi.Changed, error) {
	ms := cmd.Change.PauseMS
	if ms == nil || *ms < 0 || *ms > fsm.MaxPause.Milliseconds() {
		return adminapi.Changed{}, fmt.Errorf("%w: pause_ms must be from 0, which ends the pause, to %d, which is 30 days",
			cluster.ErrRefused, fsm.MaxPause.Milliseconds())
	}

	d := time.Duration(*ms) * time.Millisecond
	before := h.cfg.Clients.Stats().PauseLeft
	if err := h.cfg.Clients.Pause(ctx, d); err != nil {
		return adminapi.Changed{}, err
	}
	return adminapi.Changed{Done: pauseSummary(d, before), PauseLeftMS: ms}, nil
}

// pauseForBackup pauses grants if the backup's cluster may have made grants that this one has never seen. It returns what
// to add to the summary of the restore.
func (h *handler) pauseForBackup(ctx context.Context, m backup.Manifest) (note string, err error) {
	node := h.cfg.Node.Status()
	isOwnPast := m.ClusterID == node.ClusterID && m.Index <= node.AppliedIndex
	if isOwnPast {
		return `; grants were not paused, because the backup is from this cluster's past: after a revert, run "holdfast pause"`, nil
	}

	// The backup has not seen the leases that were first used after it, so only --max-lease bounds them.
	own := h.cfg.Clients.Stats()
	d := fsm.PauseAfterLoss(max(m.LongestLease(), own.MaxLease), m.PauseLeft())
	if own.PauseLeft >= d {
		return fmt.Sprintf("; grants stay paused for %s, %s", adminapi.RoundPause(own.PauseLeft), until(own.PauseLeft)), nil
	}

	if err := h.cfg.Clients.Pause(ctx, d); err != nil {
		return "", err
	}

	reason := "jobs may hold leases of up to --max-lease that the backup lacks"
	switch {
	case d == m.PauseLeft():
		reason = "the backup was taken with that much left of a pause"
	case m.LongestLease() >= own.MaxLease:
		reason = fmt.Sprintf("the backup's longest lease is %s", m.LongestLease())
	}
	note = fmt.Sprintf("; paused grants for %s, %s, because %s", d, until(d), reason)

	// The advice must not cut short an earlier pause, which may protect the grants of another loss.
	shorter := fsm.PauseAfterLoss(m.LongestLease(), max(m.PauseLeft(), own.PauseLeft))
	if d-shorter >= time.Minute {
		note += "; " + adminapi.ShorterPauseAdvice("holdfast", shorter, m.LongestLease())
	}
	return note + `; "holdfast pause end" ends the pause, which is safe once no job works under a lost grant`, nil
}

// until says when a pause ends, provided that the cluster keeps a leader.
func until(left time.Duration) string {
	return "until " + time.Now().Add(left).UTC().Format(time.RFC3339)
}

func pauseSummary(d, before time.Duration) string {
	switch {
	case d == 0 && before == 0:
		return "the cluster has no pause to end"
	case d == 0:
		return fmt.Sprintf("ended the pause, which had %s left", adminapi.RoundPause(before))
	case before == 0:
		return fmt.Sprintf("paused grants for %s", d)
	}
	return fmt.Sprintf("paused grants for %s, in place of a pause that had %s left", d, adminapi.RoundPause(before))
}
