package jobs

import (
	"testing"
	"time"
)

// Markers are stored data, and other releases read them.
func TestMarkerValues(t *testing.T) {
	started := time.Date(2026, 1, 31, 3, 0, 0, 0, time.UTC)
	ended := started.Add(90250 * time.Millisecond)
	for value, want := range map[string]Completion{
		"once: done": {},
		"once: done, started 2026-01-31T03:00:00Z":                                                  {Started: started},
		"once: done, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z":                   {Started: started, Ended: ended},
		"once: done, late 55m0s, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z":       {started, ended, 55 * time.Minute, false},
		"once: done, overran, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z":          {started, ended, 0, true},
		"once: done, overran, late 2s, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z": {started, ended, 2 * time.Second, true},
		"once: done, and nothing overran":                                                           {},
	} {
		got, done := ParseMarker(value)
		if !done || got != want || (!want.Ended.IsZero() && want.MarkerValue() != value) {
			t.Errorf("%q reads as %+v, %v, which is written as %q", value, got, done, want.MarkerValue())
		}
	}

	for _, value := range []string{"", MarkerProbe, "not once: done"} {
		if _, done := ParseMarker(value); done {
			t.Errorf("%q records a success", value)
		}
	}
}

// A wrong wall clock, of the marker's writer or of its reader, must not matter while the marker's own age is known.
func TestAgeOfASuccess(t *testing.T) {
	now := time.Now()
	for name, tc := range map[string]struct {
		success Completion
		exact   bool
		want    time.Duration
	}{
		"known":                  {Completion{Ended: now.Add(-time.Hour)}, true, time.Second},
		"known, recorded late":   {Completion{Ended: now, Late: time.Minute}, true, time.Minute + time.Second},
		"unknown":                {Completion{Ended: now.Add(-time.Hour)}, false, time.Hour},
		"unknown, in the future": {Completion{Ended: now.Add(time.Hour)}, false, time.Second},
		"unknown, with no date":  {Completion{}, false, time.Second},
	} {
		if got := tc.success.Age(time.Second, tc.exact, now); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// Any client can write a marker's value.
func FuzzMarker(f *testing.F) {
	f.Add(MarkerProbe)
	f.Add("once: done, overran, late 55m0s, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25+01:00")
	f.Add("once: done, late 2562047h47m16s, ended 0001-01-01T00:00:01Z")
	f.Add("once: done, late -1h, started 9999-12-31T23:59:59Z")
	now := time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, value string) {
		c, done := ParseMarker(value)
		if done != IsDone(value) || (!done && c != Completion{}) {
			t.Fatalf("reads as %+v, %v", c, done)
		}

		// A success that seemed younger than its marker would skip the runs that are due.
		for _, exact := range []bool{false, true} {
			if age := c.Age(time.Hour, exact, now); age < time.Hour {
				t.Errorf("%+v is %v old, with a marker of an hour", c, age)
			}
		}
		if again, _ := ParseMarker(c.MarkerValue()); again.Overran != c.Overran {
			t.Errorf("%+v is written as %q", c, c.MarkerValue())
		}
	})
}
