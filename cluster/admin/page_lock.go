package admin

import (
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/jobs"
)

// lockRow is a lock as the pages show it.
type lockRow struct {
	adminapi.Lock
	HeldMS *int64    // nil if the history does not know
	Until  time.Time // the end of the lease; zero on a stale page, where the cluster clock stands still
}

func (h *handler) newLockRow(l adminapi.Lock, f frame) lockRow {
	row := lockRow{Lock: l}
	if !f.Stale {
		row.Until = f.Now.Add(time.Duration(l.RemainingMS) * time.Millisecond)
	}
	if recorder := h.cfg.Node.History(); recorder != nil {
		token, _ := strconv.ParseUint(l.Token, 10, 64)
		row.HeldMS = recorder.Held(fsm.Grant{Token: token}).DurationMS
	}
	return row
}

// Sharing is Mode without the word "released", which would read as "free" after a graceful break.
func (l lockRow) Sharing() string {
	l.Released = false
	return l.Mode()
}

// recordsSuccess reports whether a grant is a marker that makes the callers of --once skip their job.
func recordsSuccess(key, value string) bool {
	_, isMarker := jobs.OfMarker(key)
	return isMarker && jobs.IsDone(value)
}

// MarkedJob returns the key of the job whose success the grant records, or "". If the value is hidden, the key decides.
func (l lockRow) MarkedJob() string {
	job, isMarker := jobs.OfMarker(l.Key)
	if recordsSuccess(l.Key, l.Value) || (isMarker && l.ValueHidden) {
		return job
	}
	return ""
}

// MarkerResult says how the run has ended that a marker records.
func (l lockRow) MarkerResult() string {
	switch {
	case l.ValueHidden:
		return "marker"
	case jobs.IsOverrun(l.Value):
		return jobs.Overran.String()
	}
	return jobs.Succeeded.String()
}

// BreakCommand returns the shell command that breaks this grant and no other, or "" if no argument can hold the key.
// The break is graceful, unless the grant can no longer be renewed. The pages are read-only, so they offer no button.
func (l lockRow) BreakCommand() string {
	if strings.Contains(l.Key, "\x00") {
		return ""
	}

	command := "holdfast break"
	if l.Released {
		command += " --now"
	}
	return command + " --token " + l.Token + " -- " + escape.ShellWord(l.Key)
}
