package frontend

import (
	"log/slog"
	"time"
)

// withFallback returns a raw clock that cannot fail, or nil if read is nil. After the first error it
// logs a warning and continues from the last reading on Go's monotonic clock, so that leases still
// expire. The result is not safe for concurrent use.
func withFallback(read func() (time.Duration, error), log *slog.Logger) func() time.Duration {
	if read == nil {
		return nil
	}
	last, at, failed := time.Duration(0), time.Now(), false
	return func() time.Duration {
		if !failed {
			now, err := read()
			if err == nil {
				last, at = now, time.Now()
				return now
			}
			failed = true
			log.Warn("cannot read CLOCK_MONOTONIC_RAW, falling back to Go's monotonic clock: leases run fast "+
				"while a time service speeds that clock up; allow clock_gettime in the seccomp profile", "err", err)
		}
		return last + time.Since(at)
	}
}
