package activity

import (
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

// ModeOf returns the mode of a grant or acquire with the given fsm limit (exclusive, semaphore or shared), and the
// limit as JSON documents have it.
func ModeOf(limit uint32) (mode string, jsonLimit int) {
	switch {
	case limit == fsm.Unlimited:
		return "shared", 0
	case limit > 1:
		return "semaphore", int(limit)
	}
	return "exclusive", 1
}

// DescribeMode describes the results of ModeOf for display.
func DescribeMode(mode string, limit int) string {
	if limit > 1 {
		return fmt.Sprint("limit ", limit)
	}
	return mode
}

// FormatRate formats a rate per second for display. Only a rate of zero is shown as 0.
func FormatRate(rate float64) string {
	if rate > 0 && rate < 9.95 {
		return fmt.Sprintf("%.1f", rate)
	}
	return fmt.Sprintf("%.0f", rate)
}

// FormatMillis formats a duration for display, as one word: 3ms, 1.25s, 4m7s, 26h0m3s.
func FormatMillis(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < time.Second:
		return fmt.Sprintf("%dms", ms)
	case d < time.Minute:
		return d.Truncate(10 * time.Millisecond).String()
	}
	return d.Truncate(time.Second).String()
}

// FormatAgo says how long before now something happened. It may be dated slightly later, by another clock.
func FormatAgo(now, at time.Time) string {
	return FormatMillis(max(now.Sub(at), 0).Milliseconds()) + " ago"
}
