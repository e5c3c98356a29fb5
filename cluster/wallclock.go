//go:build !faults

package cluster

import "time"

// wallClock returns the time of day. It determines only where a new cluster's tokens begin. The build tag
// "faults" replaces it with a clock that tests can skew.
func wallClock() time.Time { return time.Now() }
