package supervise

import "golang.org/x/sys/unix"

// bootClock includes the time during which the machine was suspended.
const bootClock = unix.CLOCK_BOOTTIME
