package adminapi

import (
	"fmt"
	"time"
)

// formatDuration formats a duration for display: 0.4 s, 12 s, 3 min 5 s, 2 h 10 min, 4 d 3 h.
func formatDuration(d time.Duration) string {
	d = max(d, 0)
	twoUnits := func(big, small time.Duration, bigName, smallName string) string {
		return fmt.Sprintf("%d %s %d %s", d/big, bigName, d%big/small, smallName)
	}

	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return twoUnits(time.Minute, time.Second, "min", "s")
	case d < 24*time.Hour:
		return twoUnits(time.Hour, time.Minute, "h", "min")
	}
	return twoUnits(24*time.Hour, time.Hour, "d", "h")
}
