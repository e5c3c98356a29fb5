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
		"once: done, started 2026-01-31T03:00:00Z":                                            {Started: started},
		"once: done, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z":             {Started: started, Ended: ended},
		"once: done, late 55m0s, started 2026-01-31T03:00:00Z, ended 2026-01-31T03:01:30.25Z": {started, ended, 55 * time.Minute},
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
