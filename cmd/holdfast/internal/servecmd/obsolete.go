package servecmd

import (
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/duration"
)

// rejectObsoletePause refuses a no-grants-until in the future. Up to 0.19 that setting paused grants, so a node that
// ignored it could grant a key under which a job still works. A past time is accepted, so that stored settings open.
func (c *serveConfig) rejectObsoletePause() error {
	left := time.Until(c.noGrantsUntil)
	if left <= 0 {
		return nil
	}

	// The node knows neither the stored pause nor the one that a recovery needs. Either may be longer, so the remedy replaces neither.
	pause := min(left, fsm.MaxPause-time.Minute).Truncate(time.Minute) + time.Minute
	return exit.Configf(`no-grants-until is %s, but that setting no longer pauses grants: run "holdfast pause %s" `+
		`unless "holdfast status" shows a longer pause, and then remove the setting. `+
		`If the nodes are stopped, keep the setting, and wait until that time or first start them with release 0.19. `+
		`Only if a majority has lost its data, remove the setting, recover, and then pause at once unless the recovery's own pause is longer`,
		c.noGrantsUntil.Format(time.RFC3339), duration.Format(pause))
}

// obsoleteWarnings asks for the removal of a past no-grants-until, which would stop a node that starts with its clock behind.
func (c *serveConfig) obsoleteWarnings() []string {
	if c.noGrantsUntil.IsZero() {
		return nil
	}
	return []string{`no-grants-until is obsolete and has no effect: remove it, and use "holdfast pause" to pause grants`}
}
