package servecmd

import (
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/fsm"
)

// rejectObsoletePause refuses a no-grants-until in the future. Up to 0.19 that setting paused grants, so a node that
// ignored it could grant a key under which a job still works. A past time is accepted, so that stored settings open.
func (c *serveConfig) rejectObsoletePause() error {
	left := time.Until(c.noGrantsUntil)
	if left <= 0 {
		return nil
	}

	pause := min(left, fsm.MaxPause-time.Minute).Truncate(time.Minute) + time.Minute
	return exit.Configf(`no-grants-until is %s, but that setting no longer pauses grants: run "holdfast pause %s", and then remove the setting. `+
		`If the cluster has no leader, wait until that time, or remove the setting and recover with that pause: `+
		`"holdfast recover --pause %[2]s" or "cluster.sh recover --no-grants-until %[1]s"`,
		c.noGrantsUntil.Format(time.RFC3339), settings.FormatDuration(pause))
}

// obsoleteWarnings asks for the removal of a past no-grants-until, which would stop a node that starts with its clock behind.
func (c *serveConfig) obsoleteWarnings() []string {
	if c.noGrantsUntil.IsZero() {
		return nil
	}
	return []string{`no-grants-until is obsolete and has no effect: remove it, and use "holdfast pause" to pause grants`}
}
