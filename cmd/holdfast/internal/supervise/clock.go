//go:build unix

package supervise

import (
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// clock is the state of sinceBoot.
var clock = struct {
	sync.Mutex
	last time.Duration // the last successful reading
	at   time.Time     // when it was taken
	err  error         // the first failure, which is final
}{at: time.Now()}

// sinceBoot reads the boot clock, which the supervisor and the watchdog share. Once clock_gettime has
// failed, it continues from the last reading on Go's monotonic clock, which stops during suspension.
func sinceBoot() time.Duration {
	clock.Lock()
	defer clock.Unlock()
	if clock.err == nil {
		var ts unix.Timespec
		clock.err = os.NewSyscallError("clock_gettime", unix.ClockGettime(bootClock, &ts))
		if clock.err == nil {
			clock.last = time.Duration(ts.Nano())
			clock.at = time.Now()
			return clock.last
		}
	}
	return clock.last + time.Since(clock.at)
}

// clockError reports why sinceBoot has fallen back to Go's clock, or nil if it has not.
func clockError() error {
	clock.Lock()
	defer clock.Unlock()
	return clock.err
}
