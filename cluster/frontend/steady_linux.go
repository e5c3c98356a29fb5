package frontend

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// steadyClock reads a clock that nobody speeds up, unlike Go's: a time service that
// makes up for an offset may have that run a twelfth too fast for a while.
func steadyClock() (time.Duration, error) {
	var ts unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts)
	return time.Duration(ts.Nano()), os.NewSyscallError("clock_gettime", err)
}
