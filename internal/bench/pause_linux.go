package bench

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// pauseUntil sleeps with nanosleep. In a mostly idle process the runtime's timers are up to a
// millisecond late, which is longer than an acquire takes.
func pauseUntil(at time.Time) {
	if time.Now().Before(at) {
		// A goroutine in nanosleep keeps its P, so first yield to the worker that was just woken.
		runtime.Gosched()
	}
	for d := time.Until(at); d > 0; d = time.Until(at) { // signals wake it early
		ts := unix.NsecToTimespec(d.Nanoseconds())
		_ = unix.Nanosleep(&ts, nil)
	}
}
