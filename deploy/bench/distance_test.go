//go:build integration && nightly

package main

import (
	"errors"
	"os/exec"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestCompareDistance(t *testing.T) {
	t.Parallel()
	for system, args := range map[string]string{"holdfast": "-parts network", "etcd": "-parts distance"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath("etcd"); system == "etcd" && err != nil {
				t.Skip(err)
			}
			networkOrSkip(t, 0)
			percentiles := `( \| ` + figure + `){2} \|`
			compareBriefly(t, args+" -round-trip 2ms -systems "+system, `with 2 ms between the nodes`,
				`\| one caller`+percentiles, `\| 10 a second`+percentiles, `\| 500 a second, beside 1,000 jobs`+percentiles)
		})
	}
}

// With the client's own host unplugged, only clients on the leader's host can acquire. They still wait for a follower.
func TestDistanceIsMeasuredOnTheLeadersHost(t *testing.T) {
	t.Parallel()
	const roundTrip = 4 * time.Millisecond
	n := networkOrSkip(t, roundTrip)
	d := deployHoldfast(t, n)
	defer d.remove()
	leader, err := d.leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	n.client.unplugged.Store(true)
	for _, perSecond := range []int{0, 500} {
		f, err := d.withClientOn(leader).measureAcquires(t.Context(), leader, perSecond, 0, 100*time.Millisecond)
		if err != nil || f[acquireP50] < millis(roundTrip) {
			t.Errorf("%v: got %v, %v; want an acquire to take at least %v", distanceRow{perSecond: perSecond}, f, err, roundTrip)
		}
	}
}

func TestLostJobIsReported(t *testing.T) {
	lost := make(chan struct{})
	jobs := runningJobs{lost: []<-chan struct{}{make(chan struct{}), lost}}
	if err := jobs.err(); err != nil {
		t.Errorf("with all locks held: %v", err)
	}
	close(lost)
	if jobs.err() == nil {
		t.Error("a lost lock is not reported")
	}
}

func TestRandomArrivals(t *testing.T) {
	const warmup = time.Second
	measured := func(perSecond int, duration time.Duration) int {
		times := randomArrivals(perSecond, warmup, duration)
		first, _ := slices.BinarySearch(times, warmup)
		return len(times) - first
	}
	if n := measured(10, time.Millisecond); n != minArrivals {
		t.Errorf("a short measurement has %d arrivals, want %d", n, minArrivals)
	}
	if n := measured(500, 100*time.Second); n < 47_500 || n > 52_500 { // eleven standard deviations
		t.Errorf("100 s at 500 a second have %d arrivals", n)
	}
}

// A slow acquire must not hold back the later ones, or it would hide the wait that they would have had.
func TestRunAtDoesNotWaitForEarlierCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := []time.Duration{time.Second, 2 * time.Second, 3 * time.Second}
		got := make([]time.Duration, len(want))
		failure := errors.New("failure")
		start := time.Now()
		err := runAt(t.Context(), want, func(i int) error {
			got[i] = time.Since(start)
			time.Sleep(time.Minute)
			return failure
		})
		if !slices.Equal(got, want) || !errors.Is(err, failure) {
			t.Errorf("got calls at %v and the error %v, want calls at %v and their failure", got, err, want)
		}
	})
}
