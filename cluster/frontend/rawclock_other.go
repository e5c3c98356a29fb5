//go:build !linux

package frontend

import "time"

// rawClock is nil on systems other than Linux, where only Go's monotonic clock is used.
var rawClock func() (time.Duration, error)
