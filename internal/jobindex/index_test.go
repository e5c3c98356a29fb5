package jobindex

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobs"
)

const hour = 3_600_000

// event is an entry of a log, with the end of one grant.
type event struct {
	at            int64
	key, identity string
	result        jobs.Result
}

func (e event) apply(x *Index, index uint64) {
	if !x.Advance(index, e.at) || !x.Notices([]byte(e.key), e.result, true, e.at) {
		return
	}
	run := Run{Result: e.result.Kind.String(), Holder: Holder{HolderIdentity: e.identity}, EndedAt: *timeOf(e.at)}
	if run.Result == "" {
		run.Result = Unknown
	}
	x.Ended(Ending{Key: e.key, Token: index, Limit: 1, Result: e.result, Run: run})
}

func apply(x *Index, events ...event) *Index {
	for _, e := range events {
		e.apply(x, x.Through+1)
	}
	return x
}

func check(x *Index, key string, now int64, maxAge time.Duration) Verdict {
	return x.Lookup(key, now).Check(maxAge)
}

func listAll(x *Index, prefix string, now int64) List {
	return x.List(prefix, "", MaxScheduled+MaxUnscheduled, now)
}

func TestCheck(t *testing.T) {
	const now = 100 * hour
	start := event{at: hour, key: "other"}
	run := func(at int64, kind jobs.Kind) event {
		return event{at: at, key: "job", result: jobs.Result{Kind: kind}}
	}
	for name, tc := range map[string]struct {
		log  []event
		want Verdict
	}{
		"a success":                        {[]event{run(now-hour, jobs.Succeeded)}, Success},
		"a success, and then a failure":    {[]event{run(now-hour, jobs.Succeeded), run(now, jobs.Failed)}, Success},
		"an old success":                   {[]event{run(now-2*hour-1, jobs.Succeeded)}, NoSuccess},
		"no run":                           {[]event{start}, NoSuccess},
		"every other result":               {[]event{start, run(now, jobs.Failed), run(now, jobs.Stopped), run(now, jobs.Overran), run(now, jobs.Lost), run(now, jobs.Skipped), run(now, jobs.NotStarted)}, NoSuccess},
		"only leftovers overran":           {[]event{start, {at: now, key: "job", result: jobs.Result{Kind: jobs.Overran, Completed: true}}}, NoSuccess},
		"the flag on another result":       {[]event{start, {at: now, key: "job", result: jobs.Result{Kind: jobs.Failed, Completed: true}}}, NoSuccess},
		"an empty log":                     {nil, NotCovered},
		"a young log":                      {[]event{run(now-hour, jobs.Failed)}, NotCovered},
		"no result":                        {[]event{start, run(now-hour, jobs.Unreported)}, Unrecorded},
		"no result before the first one":   {[]event{start, run(now-hour, jobs.Unreported), run(now, jobs.Failed)}, Unrecorded},
		"no result after the first one":    {[]event{start, run(2*hour, jobs.Failed), run(now-hour, jobs.Unreported), run(now, jobs.Failed)}, Unrecorded},
		"no result long ago":               {[]event{start, run(2*hour, jobs.Unreported), run(now, jobs.Failed)}, NoSuccess},
		"no result for another key":        {[]event{start, {at: now, key: "other"}}, NoSuccess},
		"a success within the clocks' gap": {[]event{start, run(now+jobs.MaxSkewMS, jobs.Succeeded), {at: now, key: "other"}}, Success},
		"a success in the future":          {[]event{start, run(now+hour, jobs.Succeeded)}, Unrecorded},
		"a clock that was behind":          {[]event{start, run(now-hour, jobs.Succeeded), {at: now - 90*hour, key: "other"}}, Success},
		"a clock that was ahead":           {[]event{run(now-hour, jobs.Succeeded), {at: now + 50*hour, key: "other"}, {at: now, key: "other"}}, Success},
		"an old success after a slip":      {[]event{start, run(now+50*hour, jobs.Succeeded), run(2*hour, jobs.Succeeded)}, NoSuccess},
	} {
		if got := check(apply(NewIndex(), tc.log...), "job", now, 2*time.Hour); got != tc.want {
			t.Errorf("%s: verdict %d, want %d", name, got, tc.want)
		}
	}
}

func TestStaleListProvesOnlyASuccess(t *testing.T) {
	x := apply(NewIndex(), event{at: hour, key: "job", result: jobs.Result{Kind: jobs.Succeeded}})
	list := x.Lookup("job", 10*hour)
	list.Stale = true
	if list.Check(10*time.Hour) != Success || list.Check(time.Hour) != NotCurrent {
		t.Errorf("verdicts %d and %d", list.Check(10*time.Hour), list.Check(time.Hour))
	}
}

func TestFloodEvictsOnlyItsLike(t *testing.T) {
	for _, scheduled := range []bool{false, true} {
		succeeded := func(key, identity string, scheduled bool) event {
			return event{hour, key, identity, jobs.Result{Kind: jobs.Succeeded, Scheduled: scheduled}}
		}
		kept := []event{
			succeeded("another identity's", "b", scheduled),
			succeeded("repeated", "a", scheduled), succeeded("repeated", "a", scheduled),
			succeeded("of the other pool", "a", !scheduled),
		}
		if !scheduled { // even a full pool of jobs that have run once
			for i := range MaxScheduled - 1 {
				kept = append(kept, succeeded(fmt.Sprint("monthly/", i), "a", true))
			}
		}

		x := apply(NewIndex(), kept...)
		for i := range 100_000 {
			apply(x, event{5 * hour, fmt.Sprint("deploy/", i), "a", jobs.Result{Kind: jobs.Failed, Scheduled: scheduled}})
		}

		for _, e := range kept {
			if check(x, e.key, 5*hour, 5*time.Hour) != Success {
				t.Fatalf("scheduled %t: the job %q was evicted", scheduled, e.key)
			}
		}
		if listed := len(listAll(x, "", 5*hour).Jobs); len(x.jobs) > MaxScheduled+MaxUnscheduled || listed != len(x.jobs) {
			t.Errorf("the index has %d jobs, and lists %d", len(x.jobs), listed)
		}
		if got := check(x, "deploy/0", 5*hour, time.Hour); got != Unrecorded || x.jobs["deploy/0"] != nil || x.jobs["deploy/99999"] == nil {
			t.Errorf("scheduled %t: the oldest key of the flood has verdict %d", scheduled, got)
		}
	}
}

// Members skip parts of a random log, restart and exchange their records. None may ever contradict a member that has
// seen it all, and each must equal it once it has closed its gap.
func TestMembersAgree(t *testing.T) {
	closedGaps := 0
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		hasRanks := seed%2 == 0
		var log []event
		whole := NewIndex()
		members := []*Index{NewIndex(), NewIndex(), NewIndex()}
		for now := int64(hour); len(log) < 150; now += hour {
			log = append(log, event{at: now, key: fmt.Sprint("k", random.IntN(6)), result: randomResult(random, hasRanks)})
			apply(whole, log[len(log)-1])

			i := random.IntN(len(members))
			x := members[i]
			switch random.IntN(12) {
			case 0:
				x.SkipTo(whole.Through - 1)
			case 1:
				records, err := DecodeRecords(x.Records().Encode())
				if err != nil {
					t.Fatal(err)
				}
				x = records.Index()
				members[i] = x
			case 2, 3, 4:
				hadGap := x.Gap() > 0
				x.Merge(members[random.IntN(len(members))].Records())
				if hadGap && x.Gap() == 0 {
					closedGaps++
				}
			}
			for index, e := range log { // a replay
				e.apply(x, uint64(index+1))
			}

			for k := range 6 {
				key := fmt.Sprint("k", k)
				maxAge := time.Duration(random.IntN(40)) * time.Hour
				got, want := check(x, key, now, maxAge), check(whole, key, now, maxAge)
				knowsRank := !hasRanks || x.Gap() == 0 // the only run of a higher rank may be in the gap
				isDefinite := knowsRank && (got == Success || got == NoSuccess)
				if got != want && (isDefinite || x.Gap() == 0 && want == Success) {
					t.Fatalf("seed %d, entry %d: verdict %d for %s within %v, want %d", seed, len(log), got, key, maxAge, want)
				}
			}
		}

		x := NewIndex()
		x.SkipTo(whole.Through)
		if !x.Merge(whole.Records()) || !reflect.DeepEqual(listAll(x, "", 200*hour), listAll(whole, "", 200*hour)) {
			t.Errorf("seed %d: a new member differs from the one that it has asked", seed)
		}
	}
	if closedGaps == 0 {
		t.Error("no member has closed a gap")
	}
}

// Release 0.19 did not record whether a key had only readers, or was only a further key.
func TestRecordsWithoutRanks(t *testing.T) {
	plainFailure := jobs.Result{Kind: jobs.Failed}
	furtherSuccess := jobs.Result{Kind: jobs.Succeeded, Further: true}
	for name, tc := range map[string]struct {
		old   jobs.Result
		later []jobs.Result
		want  Verdict
	}{
		"an auxiliary key keeps its check": {plainFailure, []jobs.Result{{Kind: jobs.Failed, Further: true}, furtherSuccess}, Success},
		"a plain run sets the rank":        {plainFailure, []jobs.Result{plainFailure, furtherSuccess}, NoSuccess},
		"a plain job keeps its success":    {jobs.Result{Kind: jobs.Succeeded}, []jobs.Result{plainFailure}, Success},
		"a scheduled job has its rank":     {jobs.Result{Kind: jobs.Failed, Scheduled: true}, []jobs.Result{furtherSuccess}, NoSuccess},
	} {
		old := apply(NewIndex(), event{at: hour, key: "job", result: tc.old}).Records()
		old.MarkersSince = nil
		decoded, err := DecodeRecords(old.Encode())
		if err != nil {
			t.Fatal(err)
		}

		x := decoded.Index()
		for _, result := range tc.later {
			x.Merge(decoded)
			apply(x, event{at: 2 * hour, key: "job", result: result})
		}
		if got := check(x, "job", 2*hour, time.Hour); got != tc.want {
			t.Errorf("%s: got verdict %d, want %d", name, got, tc.want)
		}
	}
}

func TestDamagedRecordsAreRefused(t *testing.T) {
	x := apply(NewIndex(), event{at: hour, key: "job", result: jobs.Result{Kind: jobs.Succeeded}})
	data := x.Records().Encode()
	for i := range data {
		flipped := slices.Clone(data)
		flipped[i] ^= 4
		for _, damaged := range [][]byte{data[:i], flipped} {
			// The header of gzip has bytes that mean nothing.
			if r, err := DecodeRecords(damaged); err == nil && !reflect.DeepEqual(r, x.Records()) {
				t.Fatalf("damage at byte %d went unnoticed", i)
			}
		}
	}
}

func randomResult(random *rand.Rand, hasRanks bool) jobs.Result {
	kind := jobs.Kind(random.IntN(8))
	if kind == jobs.Unreported || !hasRanks {
		return jobs.Result{Kind: kind}
	}
	return jobs.Result{Kind: kind, Scheduled: random.IntN(20) == 0, Further: random.IntN(3) == 0}
}

func TestEvictionIsReported(t *testing.T) {
	x := NewIndex()
	for i := range MaxUnscheduled + 1 {
		apply(x, event{at: hour, key: fmt.Sprint("once/", i), result: jobs.Result{Kind: jobs.Failed}})
	}
	if got := x.Evictions(hour); got.Count != 0 || got.At != nil {
		t.Errorf("after the eviction of a key that was used once: %+v", got)
	}

	for i := range MaxScheduled + 20 {
		apply(x, event{at: 2 * hour, key: fmt.Sprint("customers/", i), result: jobs.Result{Kind: jobs.Failed, Scheduled: true}})
	}
	if got := x.Evictions(2 * hour); got.Count != 20 || got.LastKey != "customers/19" {
		t.Errorf("got %+v", got)
	}

	saved, err := DecodeRecords(x.Records().Encode())
	if err != nil {
		t.Fatal(err)
	}
	x = saved.Index()
	for prefix, want := range map[string]bool{"": true, "cust": true, "customers/7": true, "billing/": false} {
		if l := listAll(x, prefix, 3*hour); (l.EvictedAt != nil) != want || (l.UnrecordedAt != nil) != want {
			t.Errorf("prefix %q: evicted at %v, unrecorded at %v", prefix, l.EvictedAt, l.UnrecordedAt)
		}
	}
	if got := x.Evictions(3*hour + evictionNotice); got.At != nil {
		t.Errorf("the notice has not ended: %+v", got)
	}
}

// One member has missed the note, and one has lost its tombstone.
func TestForgottenJobStaysForgotten(t *testing.T) {
	log := []event{{at: hour, key: "job", result: jobs.Result{Kind: jobs.Succeeded}}, {at: 2 * hour, key: "other"}}
	behind := apply(NewIndex(), log[0])
	ignoring := apply(NewIndex(), log...)
	x := apply(NewIndex(), log...)
	x.Forget("job", 2*hour)

	for _, other := range []*Index{behind, ignoring} {
		x = x.Records().Index()
		x.Merge(other.Records())
		if got := x.Lookup("job", 2*hour).Jobs; len(got) > 0 {
			t.Errorf("the job is back: %+v", got)
		}
	}
	behind.Merge(x.Records())
	if got := behind.Lookup("job", 2*hour).Jobs; len(got) > 0 {
		t.Errorf("the member that was behind keeps %+v", got)
	}

	later := event{at: 3 * hour, key: "job", result: jobs.Result{Kind: jobs.Failed}}
	apply(x, later).Merge(apply(ignoring, later).Records())
	if got := x.Lookup("job", 3*hour).Jobs; len(got) != 1 || got[0].LastRun == nil || got[0].LastSuccessAt != nil {
		t.Errorf("after a later run: %+v", got)
	}
}

// Whether they come from the log, a file or another member, the newest tombstones within both bounds stay.
func TestTombstonesAreBounded(t *testing.T) {
	for keyBytes, kept := range map[int]int{8: maxTombstones, 512: maxTombstoneKeyBytes / 512} {
		keyOf := func(i int) string { return fmt.Sprintf("%0*d", keyBytes, i) }
		x := NewIndex()
		forget := func(i int) {
			x.Advance(x.Through+1, hour)
			x.Forget(keyOf(i), hour)
		}
		for i := range kept {
			forget(i)
		}
		behind := x.Records()
		x = behind.Index()
		forget(0) // again, so that it is among the newest
		forget(kept)

		merged := behind.Index()
		merged.Merge(x.Records())
		for _, got := range []map[string]tombstone{x.Records().Forgotten, merged.Records().Forgotten} {
			has := func(i int) bool { return got[keyOf(i)].Index != 0 }
			if len(got) != kept || !has(0) || has(1) || !has(2) || !has(kept) {
				t.Errorf("keys of %d bytes: %d tombstones; the first three are kept: %v, %v, %v", keyBytes, len(got), has(0), has(1), has(2))
			}
		}
	}
}
