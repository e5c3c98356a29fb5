package clock

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Neither NTP slewing nor a suspend may make the clock lose time, which would extend a lease.
func TestClockIsNeverSlow(t *testing.T) {
	boot, raw := time.Hour, time.Minute
	u := slewCorrected{clock: func() time.Duration { return boot }, raw: func() (time.Duration, bool) { return raw, true }}
	last := u.now()
	run := func(d time.Duration, speed float64) {
		t.Helper()
		begin := last
		for range d / time.Millisecond {
			raw += time.Millisecond
			boot += time.Duration(speed * float64(time.Millisecond))
			now := u.now()
			if now < last {
				t.Fatalf("the clock went back by %s", last-now)
			}
			last = now
		}
		if off := last - begin - d; off < -compareSlack-compareInterval/10 || off > compareInterval/10 {
			t.Errorf("in %s the clock was off by %s", d, off)
		}
	}
	run(30*time.Second, 1)
	run(30*time.Second, 0.917)
	boot += time.Hour // suspended
	if passed := u.now() - last; passed < time.Hour {
		t.Errorf("an hour of suspension counted as %s", passed)
	}
	last = u.now()
	run(30*time.Second, 1)
	run(30*time.Second, 0.917)
}

// Time that passes between two reads is not slewing. It would shorten every lease, and change a waiter's place.
func TestPreemptionIsNotSlewing(t *testing.T) {
	for preempted := range 12 {
		now, reads := time.Hour, 0
		read := func() time.Duration {
			if reads++; reads == preempted {
				now += time.Second
			}
			return now
		}
		u := slewCorrected{clock: read, raw: func() (time.Duration, bool) { return read(), true }}
		for range 12 {
			now += compareInterval
			u.now()
		}
		if got := u.now(); got != now {
			t.Errorf("after a preemption before read %d, the clock is off by %v", preempted, got-now)
		}
	}
}

// bootClock stays correct whatever happens to the other clocks, and makes a system call only when needed.
func TestBootClockAvoidsSystemCalls(t *testing.T) {
	wall, mono, boot, asked := 50*365*24*time.Hour, time.Minute, time.Hour, 0
	b := bootClock{
		readGo:   func() (time.Duration, time.Duration) { return wall, mono },
		readBoot: func() (time.Duration, bool) { asked++; return boot, true },
	}
	for _, step := range []struct {
		what             string
		wall, mono, boot time.Duration
		asks             bool
	}{
		{"at first", 0, 0, 0, true},
		{"a moment later", time.Millisecond, time.Millisecond, time.Millisecond, false},
		{"suspended for an hour", time.Hour, 0, time.Hour, true},
		{"a moment later", time.Millisecond, time.Millisecond, time.Millisecond, false},
		{"suspended for ten milliseconds", 11 * time.Millisecond, time.Millisecond, 11 * time.Millisecond, true},
		{"wall clock set back", -time.Hour, time.Microsecond, time.Microsecond, true},
		{"wall clock set right", time.Hour, time.Microsecond, time.Microsecond, true},
		{"after a while", time.Second, time.Second, time.Second, true},
		{"suspended, and the wall clock set back by as much", time.Second, time.Second, time.Second + time.Hour, true},
	} {
		wall, mono, boot = wall+step.wall, mono+step.mono, boot+step.boot
		before := asked
		if now := b.now(); now != boot {
			t.Errorf("%s: got %v, want %v", step.what, now, boot)
		}
		if (asked > before) != step.asks {
			t.Errorf("%s: %d system calls", step.what, asked-before)
		}
	}
}

// If every clock read is slow, now still returns instead of retrying forever.
func TestSlowClocks(t *testing.T) {
	var now time.Duration
	tick := func() time.Duration { now += time.Millisecond; return now }
	b := bootClock{
		readGo:   func() (time.Duration, time.Duration) { return tick(), now },
		readBoot: func() (time.Duration, bool) { return tick(), true },
	}
	last := b.now()
	for range 100 {
		shown := b.now()
		if shown < last || (shown-now).Abs() > 5*time.Millisecond {
			t.Fatalf("read %v after %v, true time is %v", shown, last, now)
		}
		last = shown
	}
}

func TestFallbackClock(t *testing.T) {
	for name, readable := range map[string]bool{"denied at start": false, "denied later": true} {
		wall, mono := 50*365*24*time.Hour, time.Minute
		b := bootClock{
			readGo:   func() (time.Duration, time.Duration) { return wall, mono },
			readBoot: func() (time.Duration, bool) { return time.Hour, readable },
		}
		u := slewCorrected{clock: b.now, raw: func() (time.Duration, bool) { return time.Second, readable }}
		last := u.now()
		readable = false
		for _, step := range []struct {
			what             string
			wall, mono, want time.Duration
		}{
			{"suspended before the denial is noticed", time.Hour, 0, time.Hour},
			{"a millisecond later", time.Millisecond, time.Millisecond, time.Millisecond},
			{"a second later", time.Second, time.Second, time.Second},
			{"wall clock set back", -time.Hour, time.Second, time.Second},
			{"suspended for less than it was set back", time.Minute, time.Second, time.Minute},
			{"jitter between the two readings", time.Second + time.Microsecond, time.Second, time.Second},
		} {
			wall, mono = wall+step.wall, mono+step.mono
			now := u.now()
			if now-last != step.want {
				t.Errorf("%s, %s: the clock moved by %v, want %v", name, step.what, now-last, step.want)
			}
			last = now
		}
	}
}

func BenchmarkClock(b *testing.B) {
	b.Run("now", func(b *testing.B) {
		for b.Loop() {
			Now()
		}
	})
	b.Run("syscall", func(b *testing.B) {
		for b.Loop() {
			read(unix.CLOCK_BOOTTIME)
		}
	})
}
