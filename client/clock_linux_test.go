package client

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A time service may slow the kernel's clock down, and the machine may be suspended: in
// neither case may a lock be believed in for longer.
func TestClockIsNeverSlow(t *testing.T) {
	boot, steady := time.Hour, time.Minute
	u := unslowed{clock: func() time.Duration { return boot }, steady: func() (time.Duration, bool) { return steady, true }}
	last := u.now()
	run := func(d time.Duration, speed float64) {
		t.Helper()
		begin := last
		for range d / time.Millisecond {
			steady += time.Millisecond
			boot += time.Duration(speed * float64(time.Millisecond))
			now := u.now()
			if now < last {
				t.Fatalf("the clock went back by %s", last-now)
			}
			last = now
		}
		if off := last - begin - d; off < -steadySlack-steadyStep/10 || off > steadyStep/10 {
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

// The boot clock is right without being asked, whatever happens to the other clocks.
func TestBootClockIsAskedWhenItMust(t *testing.T) {
	wall, mono, boot, asked := 50*365*24*time.Hour, time.Minute, time.Hour, 0
	b := cheapBoot{
		goes: func() (time.Duration, time.Duration) { return wall, mono },
		boot: func() (time.Duration, bool) { asked++; return boot, true },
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
			t.Errorf("%s: it shows %v, not %v", step.what, now, boot)
		}
		if (asked > before) != step.asks {
			t.Errorf("%s: the system was asked %d times", step.what, asked-before)
		}
	}
}

// Where each look at a clock takes long, the client is slow, and does not hang.
func TestSlowClocks(t *testing.T) {
	var now time.Duration
	tick := func() time.Duration { now += time.Millisecond; return now }
	b := cheapBoot{
		goes: func() (time.Duration, time.Duration) { return tick(), now },
		boot: func() (time.Duration, bool) { return tick(), true },
	}
	last := b.now()
	for range 100 {
		shown := b.now()
		if shown < last || (shown-now).Abs() > 5*time.Millisecond {
			t.Fatalf("the clock shows %v after %v, and it is %v", shown, last, now)
		}
		last = shown
	}
}

func BenchmarkClock(b *testing.B) {
	b.Run("now", func(b *testing.B) {
		for b.Loop() {
			systemClock()
		}
	})
	b.Run("asked", func(b *testing.B) {
		for b.Loop() {
			read(unix.CLOCK_BOOTTIME)
		}
	})
}
