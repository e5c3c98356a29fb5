package jobindex

import (
	"testing"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

func TestEndedMarkerIsMergedAndDoubted(t *testing.T) {
	const called, period = 10 * hour, hour
	seen := apply(NewIndex(), event{at: hour, key: "job", result: jobs.Result{Kind: jobs.Succeeded}})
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
	old := apply(NewIndex(), event{at: hour, key: "job", result: jobs.Result{Kind: jobs.Succeeded}}, event{at: 5 * hour, key: "job"}).Records()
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
