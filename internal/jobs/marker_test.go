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

func TestEndedMarkerIsMergedAndDoubted(t *testing.T) {
	const called, period = 10 * hour, hour
	seen := apply(NewIndex(), event{at: hour, key: "job", result: Result{Kind: Succeeded}})
	replaced := seen.Records().Index()
	seen.MarkerEnded("job", called, called+period)

	if got := replaced.MissedMarker("job", called, period, 20*hour); got != NoneMissed {
		t.Errorf("before the merge: got %d", got)
	}
	replaced.Merge(seen.Records())
	if got := replaced.MissedMarker("job", called, period, 20*hour); got != MarkerMissed {
		t.Errorf("after the merge: got %d", got)
	}
	if got := replaced.MissedMarker("job", 2*hour, period, 4*hour); got != MaybeMissed {
		t.Errorf("under a clock that is behind the marker's end: got %d", got)
	}
}

func TestRecordsOfRelease019HaveNoEndsOfMarkers(t *testing.T) {
	old := apply(NewIndex(), event{at: hour, key: "job", result: Result{Kind: Succeeded}}, event{at: 5 * hour, key: "job"}).Records()
	old.MarkersSince = nil

	x := old.Index()
	for range 2 { // the doubt is saved
		for called, want := range map[int64]Missed{4 * hour: MaybeMissed, 6 * hour: NoneMissed} {
			if got := x.MissedMarker("job", called, hour, 10*hour); got != want {
				t.Errorf("a call at %d: got %d, want %d", called, got, want)
			}
		}
		saved, err := DecodeRecords(x.Records().Encode())
		if err != nil {
			t.Fatal(err)
		}
		x = saved.Index()
	}
}
