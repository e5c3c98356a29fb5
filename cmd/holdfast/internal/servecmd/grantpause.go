package servecmd

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
)

// grantPauseMargin is how far a pause may exceed --max-lease without a warning. A correct one allows for clock skew.
const grantPauseMargin = 5 * time.Minute

// grantPauseWarnings describes a --no-grants-until that may have a wrong date or zone.
func (c *serveConfig) grantPauseWarnings() []string {
	until := c.frontend.NoGrantsUntil
	if until.IsZero() {
		return nil
	}

	setting := "--no-grants-until " + until.Format(time.RFC3339Nano)
	left := time.Until(until)
	switch {
	case left <= 0:
		return []string{setting + " has passed, so it has no effect: remove it, or check its date and zone, and this host's clock"}
	case left > c.frontend.MaxLease+grantPauseMargin:
		return []string{fmt.Sprintf("%s is %s away, further than any lease that --max-lease %s allows, and no lock is granted "+
			"until then: check its date and zone, and this host's clock",
			setting, settings.FormatDuration(left.Truncate(time.Minute)), settings.FormatDuration(c.frontend.MaxLease))}
	}
	return nil
}
