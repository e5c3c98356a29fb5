package audience

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestLost(t *testing.T) {
	for name, tc := range map[string]struct {
		quiet, cutOff, strangers, balanced int
		backlogged, want                   bool
	}{
		"most are cut off":         {quiet: 1, cutOff: 2, want: true},
		"half are cut off":         {quiet: 1, cutOff: 1},
		"most of a fleet":          {quiet: 2000, cutOff: 4000, want: true},
		"a third of a fleet":       {quiet: 4000, cutOff: 2000},
		"a flood of strangers":     {quiet: 1, strangers: 5000},
		"no client has reached it": {strangers: 1, want: true},
		"redirects are followed":   {balanced: 3},
		"it is overloaded":         {cutOff: 3, backlogged: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			leader, follower := &Tracker{Backlogged: func() bool { return tc.backlogged }}, &Tracker{}
			each := func(kind string, count int, note func(Client, uint64)) {
				for i := range count {
					note(Identify("10.0.0.1:1", fmt.Sprint(kind, i)), 7)
				}
			}
			each("quiet", tc.quiet, leader.Heard)
			each("cut off", tc.cutOff, leader.Heard)
			for range 2 {
				each("balanced", tc.balanced, leader.Heard)
				time.Sleep(2 * time.Second)
				each("balanced", tc.balanced, follower.Redirected)
				each("cut off", tc.cutOff, follower.Redirected)
				each("stranger", tc.strangers, follower.Redirected)
			}
			if got := leader.Lost(7, follower.Stranded(7), time.Now()); got != tc.want {
				t.Errorf("%s: got %v", name, got)
			}
			if len(follower.Stranded(8)) > 0 {
				t.Errorf("%s: the next leader is blamed", name)
			}
		})
	}
}

// strand has the clients come back to a new follower of theirs, and returns its report.
func (f fleet) strand() Stranded {
	follower := f.tracker()
	for range 2 {
		time.Sleep(time.Second)
		f.each(follower.Redirected)
	}
	return follower.Stranded(1)
}

// The majority decides, whether it has connected first or last.
func TestLostCountsAllOfALargeFleet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(100_000)
		leader := f.tracker()
		f.each(leader.Heard)
		if leader.Lost(1, f[:40_000].strand(), time.Now()) {
			t.Error("the leader gives way although it serves 60% of its clients")
		}
		if !leader.Lost(1, f[40_000:].strand(), time.Now()) {
			t.Error("the leader stays although it has lost 60% of its clients")
		}
	})
}

// Leaders of all releases assume that a report has every stranded client, or else exactly the lowest 256.
func TestReportHasTheLowestClients(t *testing.T) {
	for _, size := range []int{1, 255, 256, 257, 5000} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(size)
			got := slices.Sorted(maps.Keys(f.strand()))
			slices.Sort(f)
			if !slices.Equal(got, f[:min(size, 256)]) {
				t.Errorf("the %d reported clients of %d are not the lowest", len(got), size)
			}
		})
	}
}

func TestClientsOfAnEarlierEpochDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(1000)
		leader := f.tracker()
		f.each(leader.Heard)
		report := Stranded{f[0]: time.Second}
		if !leader.Lost(2, report, time.Now()) {
			t.Error("the leader stays although no client has reached it in this epoch")
		}
		leader.Heard(f[1], 2)
		if leader.Lost(2, report, time.Now()) {
			t.Error("the leader gives way although it serves its only client")
		}
	})
}

func TestMemoryIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity = spareClients / shardCount
		var follower Tracker
		for c := range Client(2 * capacity) { // all in the first shard
			follower.Redirected(c, 1)
		}
		if n := len(follower.shards[0].clients); n != capacity {
			t.Errorf("%d records, want %d", n, capacity)
		}
		time.Sleep(memory + time.Second)
		follower.Redirected(2*capacity, 1)
		if n := len(follower.shards[0].clients); n != 1 {
			t.Errorf("%d records after all but one client have left", n)
		}
	})
}
