package clock

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Now returns the time since boot (CLOCK_BOOTTIME), corrected for slewing. Go's monotonic clock stops while
// the system is suspended, but a holder that slept past the end of its lease must find it expired on
// resume.
func Now() time.Duration { return system.now() }

var system = slewCorrected{
	clock: newBootClock(unix.CLOCK_BOOTTIME).now,
	raw:   func() (time.Duration, bool) { return read(unix.CLOCK_MONOTONIC_RAW) },
}

const (
	// compareInterval is how often the clock is compared with CLOCK_MONOTONIC_RAW.
	compareInterval = 100 * time.Millisecond
	// compareSlack is longer than the usual gap between reading the two clocks.
	compareSlack = 20 * time.Millisecond
)

// slewCorrected is a clock that adds back the time it loses against a raw, unslewed clock. To correct an
// offset, NTP may slow the kernel's clocks by up to a twelfth for a while, and the client would consider a
// lease valid for that much longer.
type slewCorrected struct {
	clock      func() time.Duration
	raw        func() (_ time.Duration, ok bool)
	due        atomic.Int64 // clock time of the next comparison
	correction atomic.Int64 // total time added back

	mu                 sync.Mutex
	lastClock, lastRaw time.Duration // guarded by mu
	behind             time.Duration // guarded by mu; lag not yet added to correction
}

func (u *slewCorrected) now() time.Duration {
	at := u.clock()
	if int64(at) >= u.due.Load() {
		u.compare()
	}
	return at + time.Duration(u.correction.Load())
}

func (u *slewCorrected) compare() {
	u.mu.Lock()
	defer u.mu.Unlock()
	at := u.clock()
	raw, ok := u.raw()
	for attempts := 1; attempts < maxReadAttempts && u.clock()-at >= tolerance; attempts++ {
		at = u.clock() // preempted between the reads, which would count as lag
		raw, ok = u.raw()
	}
	if ok && u.lastRaw != 0 {
		// The lag is negative after a suspend, or if the two reads were closer together than last time.
		u.behind = max(u.behind+(raw-u.lastRaw)-(at-u.lastClock), -compareSlack)
	}
	if u.behind > 0 {
		u.correction.Add(int64(u.behind))
		u.behind = 0
	}
	u.lastClock = at
	u.lastRaw = raw
	u.due.Store(int64(at + compareInterval))
}
