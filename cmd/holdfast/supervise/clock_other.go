//go:build unix && !linux

package supervise

import "golang.org/x/sys/unix"

// bootClock includes suspended time on some systems only.
const bootClock = unix.CLOCK_MONOTONIC
