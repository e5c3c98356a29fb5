package frontend

import (
	"testing"
	"time"
)

const us = time.Microsecond

func TestEntryWaitsForThoseWhoReturn(t *testing.T) {
	var r linger
	if r.until() != 0 {
		t.Error("something is waited for before anybody was answered")
	}
	// The first time nothing is known of them.
	r.entryResolved(1000*us, 0, 8)
	if r.until() > 1000*us {
		t.Errorf("it is waited until %v for clients that have never returned", r.until())
	}
	for i := range 7 {
		r.opArrived(time.Duration(1100+10*i) * us)
	}
	r.entryResolved(3000*us, 2000*us, 8)
	for i := range 7 {
		if got := r.until(); got != 3320*us { // twice the 160 us of before
			t.Fatalf("with %d of 8 back it is waited until %v", i, got)
		}
		r.opArrived(3200 * us)
	}
	if got := r.until(); got != 0 {
		t.Errorf("all but one are back, and it is waited until %v", got)
	}
}

func TestEntryDoesNotWaitInVain(t *testing.T) {
	fast := func() (r linger) {
		r.entryResolved(1000*us, 0, 1)
		r.opArrived(1100 * us)
		return r
	}
	for name, c := range map[string]struct {
		did  func(*linger)
		want time.Duration
	}{
		"those who did not return the last time": {func(r *linger) {
			r.entryResolved(2000*us, 1000*us, 1)
			r.entryResolved(3000*us, 2000*us, 1)
		}, 0},
		"an entry that takes no longer than they do": {func(r *linger) { r.entryResolved(2000*us, 1901*us, largeBatch-1) }, 0},
		"a crowd that takes as long as two":          {func(r *linger) { r.entryResolved(2000*us, 1950*us, largeBatch) }, 2200 * us},
		"a crowd that takes longer":                  {func(r *linger) { r.entryResolved(2000*us, 1951*us, largeBatch) }, 0},
		"a crowd that did not return": {func(r *linger) {
			r.entryResolved(2000*us, 1500*us, largeBatch)
			r.entryResolved(2500*us, 2000*us, largeBatch)
		}, 0},
		"nobody":                             {func(r *linger) { r.entryResolved(2000*us, 1000*us, 0) }, 0},
		"who took long, once a disk is slow": {func(r *linger) { r.returnTime = time.Second; r.entryResolved(9*time.Second, 0, 1) }, 0},
		"who returns":                        {func(r *linger) { r.entryResolved(2000*us, 1000*us, 1) }, 2200 * us},
	} {
		r := fast()
		if c.did(&r); r.until() != c.want {
			t.Errorf("%s: it is waited until %v, not %v", name, r.until(), c.want)
		}
	}
}
