//go:build linux || darwin

package clock

import (
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// newBootClock returns a bootClock that tracks the given kernel clock.
func newBootClock(clock int32) *bootClock {
	return &bootClock{readGo: goClocks(time.Now()), readBoot: func() (time.Duration, bool) { return read(clock) }}
}

// goClocks returns a function that reads the wall clock and Go's monotonic clock, the latter relative to
// start. Neither needs a system call.
func goClocks(start time.Time) func() (wall, mono time.Duration) {
	return func() (wall, mono time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(start)
	}
}

// bootClock tracks a kernel clock that includes suspends, without a system call on every read, which would be a
// large part of a busy client's CPU time. That clock and Go's run at the same rate, except that a suspend
// advances the boot clock and the wall clock equally while the monotonic clock stands still. So as long as the
// wall clock's offset from the monotonic clock is unchanged, the boot clock's offset is too.
//
// If the boot clock cannot be read, it is estimated by the same rule: every forward step of the wall clock
// counts as a suspend, and backward steps are ignored. A wrong guess ends a lease early, which is safe.
type bootClock struct {
	readGo   func() (wall, mono time.Duration)
	readBoot func() (_ time.Duration, ok bool) // makes a system call
	cache    atomic.Pointer[offsets]
	mu       sync.Mutex // serializes readSystemClock
}

// offsets records how far the wall and boot clocks were ahead of the monotonic clock at monotonic time at.
type offsets struct{ at, wall, boot time.Duration }

const (
	// tolerance is shorter than any suspend and longer than the gap between two clock reads. It is also the
	// accuracy of bootClock.
	tolerance = time.Millisecond
	// cacheTTL limits how long cached offsets are used, in case the wall clock is set back by exactly the
	// length of a suspend.
	cacheTTL = 100 * time.Millisecond
	// maxReadAttempts limits the retries when the reads were too far apart. If they always are, as under a
	// debugger, the clock runs ahead by that gap.
	maxReadAttempts = 10
)

func (b *bootClock) now() time.Duration {
	wall, mono := b.readGo()
	if s := b.cache.Load(); s != nil && (wall-mono-s.wall).Abs() < tolerance && mono-s.at < cacheTTL {
		return mono + s.boot
	}
	return b.readSystemClock()
}

// readSystemClock reads the boot clock and refreshes the cached offsets.
func (b *bootClock) readSystemClock() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	for attempts := 1; ; attempts++ {
		wall, mono := b.readGo()
		boot, ok := b.readBoot()
		wallAfter, after := b.readGo()
		if after-mono >= tolerance/2 && attempts < maxReadAttempts {
			continue // preempted between the reads
		}
		// Go reads the wall clock first, so preemption inside time.Now only lowers the difference.
		s := &offsets{at: mono, wall: max(wall-mono, wallAfter-after)}
		old := b.cache.Load()
		switch {
		case ok:
			s.wall = wall - mono
			s.boot = boot - mono
		case old != nil:
			s.boot = old.boot + max(s.wall-old.wall, 0)
		}
		if old != nil && (s.boot-old.boot).Abs() < tolerance {
			s.boot = old.boot // ignore jitter, which could move the clock slightly backwards
		}
		b.cache.Store(s)
		return mono + s.boot
	}
}

// clockFailure is the first error of clock_gettime, typically from a seccomp filter.
var clockFailure atomic.Pointer[error]

// Err returns the reason why Now has fallen back to Go's clocks, or nil if it has not.
func Err() error {
	if err := clockFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// read reads a kernel clock. The first failure is final: a filter may apply to some threads only,
// and alternating between a clock and its estimate could move time backwards.
func read(clock int32) (_ time.Duration, ok bool) {
	if Err() != nil {
		return 0, false
	}
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		failure := os.NewSyscallError("clock_gettime", err)
		clockFailure.CompareAndSwap(nil, &failure)
		return 0, false
	}
	return time.Duration(ts.Nano()), true
}
