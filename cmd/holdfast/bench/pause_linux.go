package bench

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// pauseUntil sleeps in the kernel. The runtime's timers are up to a millisecond late in
// a process that has little to do, which is longer than a lock takes.
func pauseUntil(at time.Time) {
	if time.Now().Before(at) {
		// A sleep in the kernel keeps the processor, and the worker that was just woken waits for that one.
		runtime.Gosched()
	}
	for d := time.Until(at); d > 0; d = time.Until(at) { // signals wake it early
		ts := unix.NsecToTimespec(d.Nanoseconds())
		_ = unix.Nanosleep(&ts, nil)
	}
}
