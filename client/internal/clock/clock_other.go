//go:build !linux

package clock

import "time"

var processStart = time.Now()

// Now returns Go's monotonic clock. On some systems it stops during a suspend, and a lock is then found to
// be lost late by that much.
func Now() time.Duration { return time.Since(processStart) }

// Err always returns nil, because Go's clock cannot fail.
func Err() error { return nil }
