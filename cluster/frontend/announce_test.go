package frontend

import (
	"testing"
	"time"
)

// Clients pace themselves by the spread, so one that is out of date lets a fleet dial too fast.
func TestSubscribersKnowTheSpreadOfAGrowingFleet(t *testing.T) {
	a, sent := newAnnouncer(), 0
	for size := 1; size <= 10_000; size++ {
		v, now := view{epoch: 1, leads: true, spread: spreadOf(size)}, time.Duration(size)*50*time.Millisecond
		a.answered(new(session), v, now)
		if a.announce(v, now, func(*session) { sent++ }); size%100 != 0 || len(a.round) > 0 {
			continue
		}
		for _, known := range a.told {
			if known.spread < v.spread*3/4-unpacedSessions*announceCost {
				t.Fatalf("a subscriber knows %v instead of %v", known.spread, v.spread)
			}
		}
	}
	if sent > 6*len(a.told) {
		t.Errorf("%d announcements to %d subscribers", sent, len(a.told))
	}
}
