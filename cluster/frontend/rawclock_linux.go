package frontend

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// rawClock reads CLOCK_MONOTONIC_RAW, which is never slewed. Go's monotonic clock is: a time service
// that corrects an offset can make it run up to a twelfth too fast for a while.
func rawClock() (time.Duration, error) {
	var ts unix.Timespec
	err := unix.ClockGettime(unix.CLOCK_MONOTONIC_RAW, &ts)
	return time.Duration(ts.Nano()), os.NewSyscallError("clock_gettime", err)
}
