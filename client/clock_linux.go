package client

import (
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// systemClock shows CLOCK_BOOTTIME. Go's own monotonic clock stands still while
// a machine is suspended, and a holder that slept past the end of its lease must
// find it over when it wakes.
func systemClock() time.Duration { return sinceBoot.now() }

var sinceBoot = unslowed{
	clock:  (&cheapBoot{goes: goClocks(time.Now()), boot: func() (time.Duration, bool) { return read(unix.CLOCK_BOOTTIME) }}).now,
	steady: func() (time.Duration, bool) { return read(unix.CLOCK_MONOTONIC_RAW) },
}

// goClocks reads the wall clock and Go's monotonic one, counted from start. Neither takes a
// system call.
func goClocks(start time.Time) func() (wall, mono time.Duration) {
	return func() (wall, mono time.Duration) {
		now := time.Now()
		return time.Duration(now.UnixNano()), now.Sub(start)
	}
}

// cheapBoot shows the time since boot without asking the system each time, which took a third
// of what a client did under load. The clocks run alike but for one thing: a suspension moves
// the boot clock and the wall clock on, by the same, and leaves the monotonic one where it is. So
// where the wall clock is as far from the monotonic one as it was, the boot clock is too.
//
// If the boot clock cannot be read, it is estimated by the same rule: every forward step of the wall
// clock counts as a suspension, and backward steps are ignored. A wrong guess ends a lease early.
type cheapBoot struct {
	goes func() (wall, mono time.Duration)
	boot func() (_ time.Duration, ok bool) // asks the system
	seen atomic.Pointer[apart]
	mu   sync.Mutex // held while the system is asked
}

// apart is how far two clocks were ahead of the monotonic one when it showed at.
type apart struct{ at, wall, boot time.Duration }

const (
	// suspended is less than any suspension, and more than lies between the readings of two
	// clocks. It is also how exact the boot clock is.
	suspended = time.Millisecond
	// seenFor is how long what was seen counts, should the wall clock be set back by just as
	// much as a suspension lasted.
	seenFor = 100 * time.Millisecond
	// lookTries bounds how often the clocks are read again because too much time lay between
	// them. Where it always does, as under a debugger, the clock is ahead by that.
	lookTries = 10
)

func (b *cheapBoot) now() time.Duration {
	wall, mono := b.goes()
	if s := b.seen.Load(); s != nil && (wall-mono-s.wall).Abs() < suspended && mono-s.at < seenFor {
		return mono + s.boot
	}
	return b.look()
}

// look asks the system.
func (b *cheapBoot) look() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	for tries := 1; ; tries++ {
		wall, mono := b.goes()
		boot, ok := b.boot()
		wallAfter, after := b.goes()
		if after-mono >= suspended/2 && tries < lookTries {
			continue // something came in between
		}
		// Go reads the wall clock first, so preemption inside time.Now only lowers the difference.
		s, old := &apart{at: mono, wall: max(wall-mono, wallAfter-after)}, b.seen.Load()
		switch {
		case ok:
			s.wall, s.boot = wall-mono, boot-mono
		case old != nil:
			s.boot = old.boot + max(s.wall-old.wall, 0)
		}
		if old != nil && (s.boot-old.boot).Abs() < suspended {
			s.boot = old.boot // or the clock would go back now and then, by next to nothing
		}
		b.seen.Store(s)
		return mono + s.boot
	}
}

// clockFailure is the first error of clock_gettime, typically from a seccomp filter.
var clockFailure atomic.Pointer[error]

// clockError reports why systemClock has fallen back to Go's clocks, or nil if it has not.
func clockError() error {
	if err := clockFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// read reads a kernel clock. The first failure is final: a filter may apply to some threads only,
// and alternating between a clock and its estimate could move time backwards.
func read(clock int32) (_ time.Duration, ok bool) {
	if clockError() != nil {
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

const (
	// steadyStep is how often the clock is compared with the steady one.
	steadyStep = 100 * time.Millisecond
	// steadySlack is more than what usually passes between the reading of the two.
	steadySlack = 20 * time.Millisecond
)

// unslowed is a clock that makes up for what it loses against a steady one. To make up
// for an offset, a time service may have the kernel's clocks run a twelfth too slow
// for a while, and a lock would be believed in for as much longer.
type unslowed struct {
	clock  func() time.Duration
	steady func() (_ time.Duration, ok bool)
	due    atomic.Int64 // what the clock shows when they are to be compared
	lost   atomic.Int64 // what is made up for, in all

	mu                    sync.Mutex
	lastClock, lastSteady time.Duration // guarded by mu
	behind                time.Duration // guarded by mu; not made up for yet
}

func (u *unslowed) now() time.Duration {
	at := u.clock()
	if int64(at) >= u.due.Load() {
		u.compare()
	}
	return at + time.Duration(u.lost.Load())
}

func (u *unslowed) compare() {
	u.mu.Lock()
	defer u.mu.Unlock()
	at := u.clock()
	steady, ok := u.steady()
	if ok && u.lastSteady != 0 {
		// Less than nothing after a suspension, and when the steady one was read sooner
		// after the clock than the last time.
		u.behind = max(u.behind+(steady-u.lastSteady)-(at-u.lastClock), -steadySlack)
	}
	if u.behind > 0 {
		u.lost.Add(int64(u.behind))
		u.behind = 0
	}
	u.lastClock, u.lastSteady = at, steady
	u.due.Store(int64(at + steadyStep))
}
