package tokenfloor

import (
	"math"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
)

func TestAt(t *testing.T) {
	t.Parallel()
	for _, absurd := range []time.Time{time.Date(2025, 12, 31, 23, 59, 59, 0, time.UTC), time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(5000, 1, 1, 0, 0, 0, 0, time.UTC)} {
		if f := At(absurd); f != 0 {
			t.Errorf("floor %d of a clock that says %v", f, absurd)
		}
	}
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	if f, want := At(at), uint64(731*86400)<<22; f != want {
		t.Errorf("floor %d, want %d", f, want)
	}
	last := uint64(0)
	for ms := range 2000 {
		f := At(at.Add(time.Duration(ms) * time.Millisecond))
		if f <= last {
			t.Fatalf("floor %d after %d, %d ms into the year", f, last, ms)
		}
		last = f
	}
	if f := At(time.Date(2080, 1, 1, 0, 0, 0, 0, time.UTC)); f >= 1<<53 {
		t.Errorf("floor %d is not exact in JSON", f)
	}
}

var taken = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// The original and each of its successors grant a million locks per second until the next one starts.
func TestEachSuccessorBeginsAboveTheLast(t *testing.T) {
	for _, lead := range []time.Duration{-time.Hour, 0, 2 * time.Second, time.Minute, 9 * time.Hour, 10 * 365 * 24 * time.Hour} {
		last := At(taken.Add(lead))
		previous := last
		now := taken
		for lifetime := time.Millisecond; lifetime < 1000*time.Hour; lifetime *= 2 {
			now = now.Add(lifetime)
			issued := previous + uint64(lifetime.Microseconds())
			previous = After(last, taken, now)
			if previous < issued {
				t.Fatalf("%v ahead, at the age of %v: floor %d after token %d", lead, now.Sub(taken), previous, issued)
			}
		}
	}
}

func TestAfter(t *testing.T) {
	ahead := At(taken.Add(9 * time.Hour))
	justElected := At(taken.Add(900 * time.Millisecond))
	for name, c := range map[string]struct {
		last       uint64
		taken, now time.Time
		want       uint64
	}{
		"right clocks need no gap":      {justElected, taken, taken.Add(time.Second), At(taken.Add(time.Second))},
		"the clock catches up":          {ahead, taken, taken.Add(18 * time.Hour), At(taken.Add(18*time.Hour)) + minGap},
		"the clock has overtaken":       {ahead, taken, taken.Add(19 * time.Hour), At(taken.Add(19 * time.Hour))},
		"no clock was ever set":         {0, time.Unix(0, 0), time.Unix(9, 0), minGap},
		"the copy is from the future":   {ahead, taken.Add(10 * time.Hour), taken, ahead + minGap},
		"the copy has no time":          {ahead, time.Time{}, taken, ahead + minGap},
		"the clock is not set":          {ahead, taken, time.Unix(0, 0), ahead + minGap},
		"the clock is centuries ahead":  {ahead, taken, taken.AddDate(500, 0, 0), ahead + minGap},
		"the gap would pass the limit":  {fsm.MaxTokenFloor - 1, taken, taken.Add(time.Hour), fsm.MaxTokenFloor},
		"the counter is past the limit": {math.MaxUint64, taken, taken.Add(time.Hour), fsm.MaxTokenFloor},
	} {
		if got := After(c.last, c.taken, c.now); got != c.want {
			t.Errorf("%s: floor %d, want %d", name, got, c.want)
		}
	}
}
