//go:build !linux

package frontend

import "time"

// steadyClock is nil where there is no such clock.
var steadyClock func() (time.Duration, error)
